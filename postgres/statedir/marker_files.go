package statedir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"reflect"
	"regexp"
	"syscall"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/postgres"
)

// DataMarker is data.json, which records whether the data directory is complete. It is written
// durably before the first destructive step, and is written again after the last one.
type DataMarker struct {
	Complete bool `json:"complete"`
	// What created the data directory: "initdb", "clone", "rewind".
	What string `json:"what"`
	// SystemID is the database's identifier, once it is known.
	SystemID uint64 `json:"systemID,string"`
	// NeedsUpstream: the data directory becomes consistent only with WAL from the peer. That is the
	// case after a rewind, until the first start has succeeded.
	NeedsUpstream bool      `json:"needsUpstream,omitempty"`
	At            time.Time `json:"at"`
}

func (d *Dir) DataMarkerPath() string { return d.Path("data.json") }

func (d *Dir) PromotionMarkerPath() string { return d.Path("promotion.json") }

// ErrBadMarker: the marker file is corrupt or unreadable.
var ErrBadMarker = errors.New("the file is damaged")

// A marker's first field is the CRC-32 of the rest of the file, because a flipped bit usually leaves
// valid JSON. Older versions ignore the field, and don't write it.
const checksumFormat = "{\n  \"crc32\": \"%08x\","

var checksumField = regexp.MustCompile(`^\{\n  "crc32": "([0-9a-f]{8})",`)

// ReadMarker reads a marker into the struct that out points to. Without such a file it returns false
// and leaves out unchanged. After ErrBadMarker, out is zero.
func ReadMarker(path string, out any) (bool, error) {
	b, err := fsutil.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err == nil:
		err = decodeMarker(b, out)
	case !errors.Is(err, syscall.EIO):
		return false, err
	}
	if err != nil {
		reflect.ValueOf(out).Elem().SetZero()
		return false, fmt.Errorf("%s: %w: %w", path, ErrBadMarker, err)
	}
	return true, nil
}

func decodeMarker(b []byte, out any) error {
	if err := json.Unmarshal(b, out); err != nil {
		return err
	}
	m := checksumField.FindSubmatch(b)
	if m == nil { // from an older version, which has no fields that this one lacks
		strict := json.NewDecoder(bytes.NewReader(b))
		strict.DisallowUnknownFields()
		return strict.Decode(out)
	}
	if string(m[1]) != fmt.Sprintf("%08x", crc32.ChecksumIEEE(b[len(m[0]):])) {
		return errors.New("its checksum does not match")
	}
	return nil
}

// ReadPromotion reads promotion.json. If that is damaged, this node may have begun the data
// directory's timeline, as after a promotion that was interrupted.
func (d *Dir) ReadPromotion() (postgres.Promotion, error) {
	var p postgres.Promotion
	_, err := ReadMarker(d.PromotionMarkerPath(), &p)
	if errors.Is(err, ErrBadMarker) {
		return postgres.Promotion{Epoch: 1}, nil
	}
	return p, err
}

// WriteMarker durably writes a struct that has at least one field.
func (d *Dir) WriteMarker(path string, content any) error {
	b, err := json.MarshalIndent(content, "", "  ")
	if err != nil {
		return err
	}
	rest := append(b[1:], '\n')
	return d.WriteDurably(path, append(fmt.Appendf(nil, checksumFormat, crc32.ChecksumIEEE(rest)), rest...))
}

func (d *Dir) MarkData(complete bool, what string, systemID uint64, needsUpstream bool) error {
	err := d.WriteMarker(d.DataMarkerPath(), DataMarker{complete, what, systemID, needsUpstream, time.Now().UTC()})
	if err != nil {
		return fmt.Errorf("marker: %w", err)
	}
	d.log.Debug("data directory marked", "complete", complete, "what", what, "systemID", systemID)
	return nil
}
