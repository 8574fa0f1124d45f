// Package rowname maps keys to the name column of kine's table and back, and knows the rows that
// kine treats specially.
package rowname

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	// Compact is the name of the row in which kine keeps the compacted revision.
	Compact = "compact_rev_key"
	// CompactAPI is the name under which kine stores Kubernetes' own key compact_rev_key, as
	// "version|value".
	CompactAPI = "compact_rev_key_apiserver"
	// CompactKey is that key.
	CompactKey = "compact_rev_key"
	// escapePrefix starts the names of rows whose key is in ks_key.
	escapePrefix = "kineshim-bytes-"
	// maxIndexedBytes is the longest name that fits into each of kine's indexes. A third of a page
	// is 2704 bytes, minus the header and the other columns.
	maxIndexedBytes = 2000

	// IsGap selects the rows with which kine fills gaps.
	IsGap = `(created = 0 AND deleted = 1 AND prev_revision = 0 AND name LIKE 'gap-%')`
	// IsClients selects the rows that aren't kine's own.
	IsClients = `(name <> '` + Compact + `' AND NOT ` + IsGap + `)`
)

// Naming describes which keys a table's name column can hold unchanged. The zero value is for a
// database of unknown encoding.
type Naming struct {
	MaxChars int  // 0 is no limit
	UTF8     bool // the database stores all of UTF-8; otherwise only ASCII
}

// Name returns the name column for a key, and whether the key itself must be in ks_key.
func (n Naming) Name(key string) (name string, escaped bool) {
	if key == CompactKey {
		return CompactAPI, false
	}
	if n.fits(key) {
		return key, false
	}
	sum := sha256.Sum256([]byte(key))
	return escapePrefix + hex.EncodeToString(sum[:]), true
}

func (n Naming) fits(key string) bool {
	if key == CompactAPI || len(key) > maxIndexedBytes || strings.HasPrefix(key, escapePrefix) {
		return false
	}
	ascii := true
	for i := range len(key) {
		if key[i] == 0 {
			return false
		}
		ascii = ascii && key[i] < utf8.RuneSelf
	}
	switch {
	case ascii:
		return n.MaxChars == 0 || len(key) <= n.MaxChars
	case !n.UTF8 || !utf8.ValidString(key):
		return false
	default:
		return n.MaxChars == 0 || utf8.RuneCountInString(key) <= n.MaxChars
	}
}

// KeyOf is the inverse of Name.
func KeyOf(name, ksKey []byte) string {
	switch {
	case ksKey != nil:
		return string(ksKey)
	case string(name) == CompactAPI:
		return CompactKey
	}
	return string(name)
}

// EncodeVersion encodes a value of CompactKey like kine.
func EncodeVersion(version int64, value []byte) []byte {
	b := strconv.AppendInt(make([]byte, 0, len(value)+8), version, 10)
	return append(append(b, '|'), value...)
}

// DecodeVersion splits a stored "version|value". Old releases of kine stored only the version, for
// which kine shows the value "0". The version is 0 if there is none.
func DecodeVersion(stored []byte) (version int64, value []byte) {
	head, value, ok := bytes.Cut(stored, []byte("|"))
	if !ok {
		value = []byte("0")
	}
	version, err := strconv.ParseInt(string(head), 10, 64)
	if err != nil || version < 0 {
		version = 0
	}
	return version, value
}
