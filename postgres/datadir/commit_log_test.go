package datadir

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLacksCommitLog(t *testing.T) {
	for name, c := range map[string]struct {
		files   map[string]int
		nextXID uint32
		want    bool
	}{
		"complete":              {map[string]int{"pg_xact/0000": 8192}, 740, false},
		"deleted":               {nil, 740, true},
		"empty":                 {map[string]int{"pg_xact/0000": 0}, 740, true},
		"a page is full":        {map[string]int{"pg_xact/0000": 8192}, 32768, false},
		"the last page is lost": {map[string]int{"pg_xact/0000": 8192}, 32769, true},
		"the last file is lost": {map[string]int{"pg_xact/0000": 32 * 8192}, 1<<20 + 5, true},
		"vacuumed":              {map[string]int{"pg_xact/0001": 8192}, 740, false},
		"wrapped around":        {map[string]int{"pg_xact/0000": 8192}, 1<<32 - 5, false},
		"cloned":                {map[string]int{"backup_label": 1}, 740, false},
		"not known":             {nil, 0, false},
	} {
		dir := t.TempDir()
		err := os.Mkdir(filepath.Join(dir, "pg_xact"), 0o700)
		for file, size := range c.files {
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, file), make([]byte, size), 0o600)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := lacksCommitLog(dir, c.nextXID); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
