// Package snapshot is the stream format of a snapshot: every key at one revision, with everything
// that is needed to restore it, and the leases. It is pure: it reads from an io.Reader and writes
// to an io.Writer, and knows neither tables nor clocks.
//
// # Layout, integers big-endian
//
//	magic     16 bytes, like PNG's made to break when a transfer changes line ends
//	version   uint32, the format's
//	records   type uint8, length of the payload uint32, payload:
//	          'H' header, once and first
//	          'A' users and roles, once and next, in version 2 only
//	          'L' lease, as many as the header says, by ascending ID
//	          'K' key, as many as the header says, by ascending key
//	          'E' end, once and last: how many leases and keys there were
//	zeros     up to the next multiple of 512 bytes
//	SHA-256   of everything before it
//
// So the length is a multiple of 512 plus 32. etcdctl snapshot save refuses a stream of any other
// length.
//
// A snapshot contains no history: after a restore, revisions before its own are gone.
package snapshot

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"
)

// FormatVersion is the newest version that this package reads and writes. It writes version 1, which
// the first release reads, unless there are users or roles.
const (
	FormatVersion = 2
	plainVersion  = 1
)

const (
	magic = "\x89kineshim\r\n\x1asnp\n"
	// sector is the unit of the length before the checksum. etcdctl's hasChecksum relies on it.
	sector = 512
	// maxPayload limits a record. PostgreSQL's rows can't be much larger, and requests are far
	// smaller.
	maxPayload = 256 << 20
	// maxText limits the strings in the header.
	maxText = 1024
	// preamble is the magic and the version.
	preamble = len(magic) + 4
	// recordHead is a record's type and length.
	recordHead = 5
)

const (
	typeHeader = 'H'
	typeAccess = 'A'
	typeLease  = 'L'
	typeRow    = 'K'
	typeEnd    = 'E'
)

// Every error of a Reader is one of these, or comes from the underlying reader.
var (
	// ErrForeign: it is not a kineshim snapshot.
	ErrForeign = errors.New("not a kineshim snapshot")
	// ErrNewer: a newer kineshim wrote it.
	ErrNewer = errors.New("the snapshot's format is newer than this program")
	// ErrTruncated: it ends before its end record and checksum.
	ErrTruncated = errors.New("the snapshot is truncated")
	// ErrDamaged: its content or its checksum is wrong.
	ErrDamaged = errors.New("the snapshot is damaged")
)

// Header describes a snapshot.
type Header struct {
	// ClusterID identifies the cluster, as in shimctl status; "" if it isn't known.
	ClusterID string
	// Software is the version of the program that took the snapshot; "" if it isn't known.
	Software string
	// Taken is when it was taken by the node's clock, to the millisecond.
	Taken time.Time
	// Revision is the one at which the keys were read; Compacted was the compacted revision then,
	// -1 for none.
	Revision, Compacted int64
	// Keys and Leases are the numbers of records that follow.
	Keys, Leases int64
	// Access is nil if the snapshot has no users and roles.
	Access *Access
}

// Access is etcd's access control. Users and roles are authpb.User and authpb.Role, encoded, by
// ascending name.
type Access struct {
	Enabled      bool
	Revision     uint64
	Users, Roles [][]byte
}

// Lease is a lease that existed when the snapshot was taken.
type Lease struct {
	ID int64
	// TTL is the granted time in seconds; Remaining is what was left of it, to the millisecond.
	TTL       int64
	Remaining time.Duration
}

// Row is a key. A nil Value is the same as an empty one.
type Row struct {
	Key   string
	Value []byte
	// Create and Mod are the revisions of the key's creation and of its last change; Lease is 0 for
	// none.
	Create, Mod, Version, Lease int64
}

// valid returns what is wrong with a header.
func (h Header) valid() error {
	switch {
	case h.Revision < 1:
		return fmt.Errorf("revision %d", h.Revision)
	case h.Compacted < -1 || h.Compacted > h.Revision:
		return fmt.Errorf("compacted revision %d at revision %d", h.Compacted, h.Revision)
	case h.Keys < 0 || h.Leases < 0:
		return fmt.Errorf("%d keys and %d leases", h.Keys, h.Leases)
	case len(h.ClusterID) > maxText || len(h.Software) > maxText:
		return errors.New("a string in the header is too long")
	}
	return nil
}

// valid returns what is wrong with a lease that follows the one with the ID before.
func (l Lease) valid(before int64, first bool) error {
	switch {
	case l.ID == 0 || !first && l.ID <= before:
		return fmt.Errorf("lease %d after lease %d", l.ID, before)
	case l.TTL < 1:
		return fmt.Errorf("lease %d has a TTL of %d s", l.ID, l.TTL)
	case l.Remaining < 0 || l.Remaining.Milliseconds()/1000 > l.TTL:
		return fmt.Errorf("lease %d has %v left of %d s", l.ID, l.Remaining, l.TTL)
	}
	return nil
}

// valid returns what is wrong with a row of a snapshot at the revision, given the key before it.
func (r Row) valid(revision int64, before string) error {
	switch {
	case r.Key == "":
		return errors.New("an empty key")
	case r.Key <= before:
		return fmt.Errorf("key %q after key %q", r.Key, before)
	case r.Create < 1 || r.Create > r.Mod || r.Mod > revision:
		return fmt.Errorf("key %q was created at revision %d and changed at %d, in a snapshot at %d",
			r.Key, r.Create, r.Mod, revision)
	case r.Version < 1:
		return fmt.Errorf("key %q has version %d", r.Key, r.Version)
	}
	return nil
}

// padding returns how many zeros follow n bytes.
func padding(n int64) int { return int((sector - n%sector) % sector) }

func (h Header) append(b []byte) []byte {
	for _, n := range []int64{h.Revision, h.Compacted, h.Keys, h.Leases, h.Taken.UnixMilli()} {
		b = appendInt(b, n)
	}
	for _, s := range []string{h.ClusterID, h.Software} {
		b = binary.BigEndian.AppendUint32(b, uint32(len(s)))
		b = append(b, s...)
	}
	return b
}

func (l Lease) append(b []byte) []byte {
	for _, n := range []int64{l.ID, l.TTL, l.Remaining.Milliseconds()} {
		b = appendInt(b, n)
	}
	return b
}

func (a *Access) append(b []byte) []byte {
	enabled := int64(0)
	if a.Enabled {
		enabled = 1
	}
	b = appendInt(appendInt(b, enabled), int64(a.Revision))
	for _, list := range [][][]byte{a.Users, a.Roles} {
		b = appendInt(b, int64(len(list)))
		for _, one := range list {
			b = binary.BigEndian.AppendUint32(b, uint32(len(one)))
			b = append(b, one...)
		}
	}
	return b
}

// appendHead appends a row's payload without the value, which comes last.
func (r Row) appendHead(b []byte) []byte {
	for _, n := range []int64{r.Create, r.Mod, r.Version, r.Lease} {
		b = appendInt(b, n)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(r.Key)))
	return append(b, r.Key...)
}

// payload returns the length of the row's payload.
func (r Row) payload() int { return 4*8 + 4 + len(r.Key) + len(r.Value) }

func appendInt(b []byte, n int64) []byte { return binary.BigEndian.AppendUint64(b, uint64(n)) }

// fields decodes a payload; bad is set if it is too short.
type fields struct {
	b   []byte
	bad bool
}

func (f *fields) take(n int) []byte {
	if n < 0 || n > len(f.b) {
		f.bad = true
		f.b = nil
		return nil
	}
	out := f.b[:n]
	f.b = f.b[n:]
	return out
}

func (f *fields) int() int64 {
	b := f.take(8)
	if b == nil {
		return 0
	}
	return int64(binary.BigEndian.Uint64(b))
}

func (f *fields) text() string {
	b := f.take(4)
	if b == nil {
		return ""
	}
	n := binary.BigEndian.Uint32(b)
	if n > maxPayload {
		f.bad = true
		return ""
	}
	return string(f.take(int(n)))
}

// over reports whether the payload contained exactly what was read.
func (f *fields) over() bool { return !f.bad && len(f.b) == 0 }

func decodeHeader(b []byte) (Header, bool) {
	f := fields{b: b}
	h := Header{Revision: f.int(), Compacted: f.int(), Keys: f.int(), Leases: f.int()}
	h.Taken = time.UnixMilli(f.int())
	h.ClusterID, h.Software = f.text(), f.text()
	return h, f.over()
}

func decodeAccess(b []byte) (*Access, bool) {
	f := fields{b: b}
	enabled, revision := f.int(), f.int()
	a := &Access{Enabled: enabled == 1, Revision: uint64(revision)}
	for _, list := range []*[][]byte{&a.Users, &a.Roles} {
		for n := f.int(); n > 0 && !f.bad; n-- {
			*list = append(*list, []byte(f.text()))
		}
	}
	return a, f.over() && (enabled == 0 || enabled == 1)
}

func decodeLease(b []byte) (Lease, bool) {
	f := fields{b: b}
	l := Lease{ID: f.int(), TTL: f.int()}
	ms := f.int()
	if ms < 0 || ms > math.MaxInt64/int64(time.Millisecond) {
		return l, false
	}
	l.Remaining = time.Duration(ms) * time.Millisecond
	return l, f.over()
}

// AppendRow appends what DecodeRow decodes.
func AppendRow(b []byte, r Row) []byte { return append(r.appendHead(b), r.Value...) }

// DecodeRow decodes a row's payload, found at a Record's Offset. The row's value is part of b. ok
// is false if b isn't a row.
func DecodeRow(b []byte) (r Row, ok bool) {
	f := fields{b: b}
	r = Row{Create: f.int(), Mod: f.int(), Version: f.int(), Lease: f.int()}
	r.Key = f.text()
	if f.bad {
		return Row{}, false
	}
	r.Value = f.b
	return r, true
}

// checksumBytes is the length of the checksum at the end.
const checksumBytes = sha256.Size
