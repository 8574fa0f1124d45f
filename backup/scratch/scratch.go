// Package scratch holds temporary data of any size.
package scratch

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"kineshim/internal/bytesize"
	"kineshim/internal/fsutil"
)

const (
	// memoryBytes is how much is kept in memory, so that small uploads also work on a full disk.
	memoryBytes = 2 << 20
	// The directory is usually on PostgreSQL's disk. A tenth of it, up to maxReserve, is left free,
	// which is more than the level at which the datastore refuses writes.
	reserveShare, maxReserve = 10, 2 << 30
)

// Buffer is written first, and then read. What exceeds memoryBytes goes to an unlinked file, which
// no crash leaves behind. Call Close.
type Buffer struct {
	// Dir is where the file is created.
	Dir     string
	file    *os.File
	written int64 // to the file
	pending []byte
}

func (b *Buffer) Write(p []byte) (int, error) {
	if b.pending = append(b.pending, p...); len(b.pending) < memoryBytes {
		return len(p), nil
	}
	return len(p), b.flush()
}

// Reader returns all that was written. It can be called repeatedly.
func (b *Buffer) Reader() (*io.SectionReader, error) {
	if b.file == nil {
		return io.NewSectionReader(bytes.NewReader(b.pending), 0, int64(len(b.pending))), nil
	}
	err := b.Spill()
	return io.NewSectionReader(b.file, 0, b.written), err
}

// Spill moves all data to the file, and releases the memory.
func (b *Buffer) Spill() error {
	err := b.flush()
	if err == nil {
		b.pending = nil
	}
	return err
}

// Close discards the data.
func (b *Buffer) Close() {
	if b.file != nil {
		_ = b.file.Close() // the content isn't needed anymore
	}
}

func (b *Buffer) flush() (err error) {
	if len(b.pending) == 0 {
		return nil
	}
	if u, err := fsutil.SpaceOf(b.Dir); err == nil && u.Free < min(u.Total/reserveShare, maxReserve) {
		return fmt.Errorf("only %s are left for temporary files in %s: free some space", bytesize.Format(u.Free), b.Dir)
	}
	if b.file == nil {
		if b.file, err = fsutil.TempFile(b.Dir); err != nil {
			return fmt.Errorf("create a temporary file: %w", err)
		}
	}
	if _, err := b.file.Write(b.pending); err != nil {
		return fmt.Errorf("write a temporary file: %w", err)
	}
	b.written += int64(len(b.pending))
	b.pending = b.pending[:0]
	return nil
}
