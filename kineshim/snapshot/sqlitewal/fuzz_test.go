package sqlitewal

import (
	"bytes"
	"io"
	"slices"
	"testing"
)

// The log has valid checksums, which a fuzzer couldn't find. Every 8 bytes of frames are a page's
// number, and the database's size if that frame commits.
func FuzzRead(f *testing.F) {
	f.Add(uint16(512), []byte{0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 2}, []byte("torn"), make([]byte, 136))

	section := func(b []byte) *io.SectionReader { return io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b))) }
	f.Fuzz(func(t *testing.T, pageSize uint16, frames, tail, shm []byte) {
		db := make([]byte, 1024)
		be.PutUint16(db[16:], pageSize)

		var sum checksum
		wal := make([]byte, 24)
		be.PutUint32(wal, magic)
		be.PutUint32(wal[8:], uint32(pageSize))
		sum.add(wal)
		wal = be.AppendUint32(be.AppendUint32(wal, sum.a), sum.b)

		salt, page := make([]byte, 8), make([]byte, pageSize)
		for frame := range slices.Chunk(frames[:min(len(frames), 64)], 8) {
			sum.add(frame)
			sum.add(page)
			wal = slices.Concat(wal, frame, salt, be.AppendUint32(be.AppendUint32(nil, sum.a), sum.b), page)
		}

		l, err := Read(t.Context(), section(db), section(append(wal, tail...)), section(shm))
		if err != nil {
			t.Fatalf("Read() = %v, want a defect instead of an error", err)
		}
		n, err := io.Copy(io.Discard, l.Database())
		if want := l.Database().Size(); l.Defect == "" && n != want {
			t.Errorf("read %d bytes, %v; want %d, or a defect", n, err, want)
		}
	})
}
