package unpack

import (
	"archive/zip"
	"bytes"
	"os"
	"path"
	"strings"
	"testing"
)

// No archive leaves a named file behind, or yields a name outside of itself.
func FuzzExtract(f *testing.F) {
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	if _, err := w.Create("../db/state.db"); err != nil {
		f.Fatal(err)
	}
	if err := w.Close(); err != nil {
		f.Fatal(err)
	}
	f.Add(archive.Bytes())
	f.Add([]byte("\x28\xb5\x2f\xfd\x20\x01\x09\x00\x00a")) // zstd

	o := Options{Dir: f.TempDir(), Keep: func(string, []byte) bool { return true }}
	f.Fuzz(func(t *testing.T, input []byte) {
		result, err := Extract(t.Context(), bytes.NewReader(input), o)
		if left, _ := os.ReadDir(o.Dir); len(left) > 0 {
			t.Errorf("the directory has %v, want nothing", left)
		}
		if err != nil {
			return
		}
		defer result.Close()

		for name := range result.Files {
			if path.IsAbs(name) || strings.HasPrefix(name, "../") {
				t.Errorf("got the name %q, want one within the archive", name)
			}
		}
	})
}
