package statustext

import (
	"testing"

	"kineshim/proto"
)

func TestProgressLine(t *testing.T) {
	for want, p := range map[string]*proto.Progress{
		"clone 25 %, 64.0 MiB of 256.0 MiB, for 4.0 s, about 12.0 s left": {What: "clone", DoneBytes: 64 << 20,
			TotalBytes: 256 << 20, ElapsedMs: 4000},
		"clone 1 %, 1.0 MiB of 100.0 MiB, for 1.0 s": {What: "clone", DoneBytes: 1 << 20,
			TotalBytes: 100 << 20, ElapsedMs: 1000},
		"clone, 300.0 MiB, for 2 min 5 s": {What: "clone",
			DoneBytes: 300 << 20, TotalBytes: 256 << 20, ElapsedMs: 125_000},
		"rewind, for 300 ms, waiting on a checkpoint": {What: "rewind", ElapsedMs: 300,
			Step: "waiting on a checkpoint"},
		"clone 100 %, 1.0 KiB of 1.0 KiB, for 9 ms": {What: "clone", DoneBytes: 1024,
			TotalBytes: 1024, ElapsedMs: 9},
	} {
		if got := Progress(p); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
