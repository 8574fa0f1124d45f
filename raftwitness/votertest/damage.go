package votertest

import (
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// DamageKinds are the ways in which Damage changes a file.
var DamageKinds = []string{"flip", "zero", "truncate", "delete", "roll back", "roll back a part"}

// DamageSeeds returns how many seeds a test of damaged files tries: DAMAGE_SEEDS, or the default.
func DamageSeeds(byDefault uint64) uint64 {
	if n, err := strconv.ParseUint(os.Getenv("DAMAGE_SEEDS"), 10, 64); err == nil {
		return n
	}
	return byDefault
}

// Files returns the content of each file below dir, by its relative path.
func Files(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	all := map[string][]byte{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			all[name], err = os.ReadFile(filepath.Join(dir, name))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// Restore makes dir contain exactly the result of Files.
func Restore(t *testing.T, dir string, files map[string][]byte) {
	t.Helper()
	err := os.RemoveAll(dir)
	for name, content := range files {
		if err == nil {
			err = os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700)
		}
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), content, 0o600)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Damage changes the file in place. older is an earlier content, or nil. The offset is that of a
// random byte that isn't zero, so that the unused parts of a file are rarely hit.
func Damage(t *testing.T, rng *rand.Rand, path, kind string, older []byte) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	at := rng.IntN(len(b))
	for try := 0; try < 1000 && b[at] == 0; try++ {
		at = rng.IntN(len(b))
	}
	const page = 4096
	switch kind {
	case "flip":
		b[at] ^= 1 << rng.IntN(8)
	case "zero":
		clear(b[at:min(len(b), at+1+rng.IntN(512))])
	case "truncate":
		b = b[:at]
	case "roll back":
		b = older
	case "roll back a part":
		from := at / page * page
		copy(b[from:], older[min(len(older), from):min(len(older), from+page)])
	}
	if kind == "delete" {
		err = os.Remove(path)
	} else {
		err = os.WriteFile(path, b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}
