package capture

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestResult_CountsCompressedDataButNoHoles(t *testing.T) {
	const blocks = 16
	data := bytes.Repeat([]byte{'x'}, blockBytes)
	dir := value(os.Open(t.TempDir()))
	defer dir.Close()

	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		filled := random.Perm(blocks)[:seed%(blocks+1)]
		live := value(os.Create(filepath.Join(dir.Name(), "image")))
		check(live.Truncate(blocks * blockBytes))
		for _, block := range filled {
			value(live.WriteAt(data, int64(block)*blockBytes))
		}

		f := &file{path: "image"}
		check(unix.Fstat(int(live.Fd()), &f.stat))
		f.stat.Blocks /= 2 + random.Int64N(10) // as ZFS reports a compressed file
		s := &scan{run: &run{}, staging: newStaging(dir.Name()), files: map[fileID]*file{idOf(&f.stat): f}}
		s.Dir = dir
		if random.IntN(2) == 0 {
			value(s.staging.update(t.Context(), handle(live.Fd()), f, 0, (*os.File).WriteAt))
			check(live.Truncate(0))
		}

		if got, want := s.result(0).DiskBytes, int64(len(filled))*blockBytes; got != want {
			t.Errorf("seed %d: DiskBytes = %d, want %d", seed, got, want)
		}
		s.staging.keepOnly(nil)
		check(live.Close())
	}
}
