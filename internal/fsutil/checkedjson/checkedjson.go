// Package checkedjson adds a checksum to a JSON object that is stored in a file, so that a flipped
// bit is an error rather than a different value.
//
// The checksum is the object's first field. Older versions ignore it, and drop it when they write
// the file, so an object without one is accepted. It doesn't cover white space, because objects are
// reformatted when they are embedded in others.
package checkedjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"

	"kineshim/internal/fsutil"
)

// ErrMismatch reports an object that has changed since it was sealed.
var ErrMismatch = errors.New("checksum mismatch")

var (
	// opening matches a nonempty object up to its first key.
	opening = regexp.MustCompile(`^\s*\{(\s*)"`)
	sealed  = regexp.MustCompile(`^\s*\{\s*"crc32":\s*"([^"]*)",`)
)

// sum returns the checksum of an object, given the text after its opening brace.
func sum(fields []byte) string {
	var compact bytes.Buffer
	if json.Compact(&compact, slices.Concat([]byte("{"), fields)) != nil {
		return "invalid"
	}
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(compact.Bytes()))
}

// Seal returns the object with a checksum. It returns other JSON, and an object that already has
// one, unchanged.
func Seal(object []byte) []byte {
	m := opening.FindSubmatchIndex(object)
	if m == nil || sealed.Match(object) {
		return object
	}
	indent, fields := object[m[2]:m[3]], object[m[2]:]
	return fmt.Appendf(nil, `{%s"crc32":%q,%s`, indent, sum(fields), fields)
}

// Verify returns ErrMismatch if the object has a checksum that doesn't match.
func Verify(object []byte) error {
	if m := sealed.FindSubmatch(object); m != nil && string(m[1]) != sum(object[len(m[0]):]) {
		return ErrMismatch
	}
	return nil
}

// Unmarshal is json.Unmarshal after Verify.
func Unmarshal(object []byte, v any) error {
	if err := Verify(object); err != nil {
		return err
	}
	return json.Unmarshal(object, v)
}

// SealFile adds a checksum to a private file that has none. If that fails, as on a full disk, the
// file is still usable, so there is no error.
func SealFile(path string) {
	if b, err := fsutil.ReadFile(path); err == nil && json.Valid(b) && !sealed.Match(b) {
		_ = fsutil.WriteDurably(path, Seal(b), 0o600)
	}
}
