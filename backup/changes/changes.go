// Package changes is the stream format of the changes between snapshots. Streams can be
// concatenated. See docs/reference/backup-format.md.
package changes

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"kineshim/kineshim/snapshot"
)

// Kind is the type of a record.
type Kind byte

const (
	// Revision begins the puts and deletions of one revision.
	Revision Kind = 'R'
	Put      Kind = 'K'
	Delete   Kind = 'D'
	// Lease gives the TTL of a lease that puts in the stream refer to.
	Lease Kind = 'L'
)

const (
	headBytes = 5
	pairBytes = 16
)

// Record is one entry of a stream. Only the fields of its kind are set.
type Record struct {
	Kind Kind
	// Revision was committed at Time, or shortly before.
	Revision int64
	Time     time.Time
	// Row has only the key for a deletion.
	Row   snapshot.Row
	Lease snapshot.Lease
}

// Append appends the record's encoding.
func (r Record) Append(b []byte) []byte {
	b = append(b, byte(r.Kind), 0, 0, 0, 0)
	start := len(b)
	switch r.Kind {
	case Revision:
		b = appendPair(b, r.Revision, r.Time.UnixMilli())
	case Put:
		b = snapshot.AppendRow(b, r.Row)
	case Delete:
		b = append(b, r.Row.Key...)
	case Lease:
		b = appendPair(b, r.Lease.ID, r.Lease.TTL)
	}
	binary.BigEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	return b
}

func appendPair(b []byte, first, second int64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(first)), uint64(second))
}

// Reader reads a stream that is authenticated, or our own temporary file.
type Reader struct{ from *bufio.Reader }

// NewReader reads ahead.
func NewReader(from io.Reader) Reader { return Reader{bufio.NewReaderSize(from, 32<<10)} }

// Next returns the next record, which belongs to the caller, or io.EOF.
func (r Reader) Next() (Record, error) {
	var head [headBytes]byte
	if _, err := io.ReadFull(r.from, head[:]); err != nil {
		return Record{}, err
	}
	b := make([]byte, binary.BigEndian.Uint32(head[1:]))
	if _, err := io.ReadFull(r.from, b); err == io.EOF {
		return Record{}, io.ErrUnexpectedEOF
	} else if err != nil {
		return Record{}, err
	}
	rec, ok := Record{Kind: Kind(head[0])}, false
	var first, second int64
	if len(b) == pairBytes {
		first, second = int64(binary.BigEndian.Uint64(b)), int64(binary.BigEndian.Uint64(b[8:]))
	}
	switch rec.Kind {
	case Revision:
		rec.Revision, rec.Time, ok = first, time.UnixMilli(second), len(b) == pairBytes
	case Put:
		rec.Row, ok = snapshot.DecodeRow(b)
	case Delete:
		rec.Row.Key, ok = string(b), len(b) > 0
	case Lease:
		rec.Lease.ID, rec.Lease.TTL, ok = first, second, len(b) == pairBytes
	}
	if !ok {
		return Record{}, fmt.Errorf("invalid record of type %#x", head[0])
	}
	return rec, nil
}
