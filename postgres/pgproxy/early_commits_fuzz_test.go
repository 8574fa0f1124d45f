package pgproxy

import (
	"slices"
	"testing"
)

// How the network splits PostgreSQL's messages makes no difference.
func FuzzCommitWatcher(f *testing.F) {
	f.Add([]byte("K\x00\x00\x00\x0cpid.key.C\x00\x00\x00\x07DO\x00"), uint8(2))
	f.Add([]byte("N\x00\x00\x00\x18R"+waitRoutine+"\x00\x00"), uint8(0))

	f.Fuzz(func(t *testing.T, stream []byte, size uint8) {
		var whole, split commitWatcher
		got, want := false, whole.early(stream)
		for chunk := range slices.Chunk(stream, int(size)+1) {
			got = split.early(chunk) || got
		}
		if got != want || split.pid != whole.pid {
			t.Errorf("in chunks, early() = %v with process %d; want %v with %d", got, split.pid, want, whole.pid)
		}
	})
}
