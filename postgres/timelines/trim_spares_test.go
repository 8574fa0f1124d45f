package timelines

import (
	"os"
	"path/filepath"
	"testing"
)

func TestSpare_SurvivesIfWrittenDuringRemoval(t *testing.T) {
	for name, writtenAtCheck := range map[string]int{"before the rename": 1, "after the rename": 2} {
		dir := t.TempDir()
		spare := Spare{path: filepath.Join(dir, "segment")}
		write := func(content string) {
			if err := os.WriteFile(spare.path, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write("spare")

		checks := 0
		removed, err := spare.removeIf(func() bool {
			checks++
			if checks == writtenAtCheck {
				write("commits")
			}
			return checks == 1
		})

		content, _ := os.ReadFile(spare.path)
		files, _ := os.ReadDir(dir)
		if removed || string(content) != "commits" {
			t.Errorf("%s: removeIf() = %v, %v, and left %q; want the commits", name, removed, err, content)
		}

		// Once PostgreSQL has created a second file, either may have WAL.
		wantBoth := writtenAtCheck == 2
		if (len(files) == 2) != wantBoth || (err != nil) != wantBoth {
			t.Errorf("%s: removeIf() left %v, with the error %v", name, files, err)
		}
	}
}
