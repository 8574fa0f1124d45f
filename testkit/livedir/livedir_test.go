package livedir

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// replace writes a file as the product does: through a temporary file.
func replace(dir, name string, n int) error {
	temporary := filepath.Join(dir, "."+name+strconv.Itoa(n))
	return errors.Join(os.WriteFile(temporary, []byte(strconv.Itoa(n)), 0o600),
		os.Rename(temporary, filepath.Join(dir, name)))
}

// The writer replaces a, then b. So at any moment, a is equal to b or ahead by one.
func TestCopy_HasFilesOfOneMoment(t *testing.T) {
	for name, copyDir := range map[string]func(to, from string) error{"Copy": Copy, "Archive": Archive} {
		t.Run(name, func(t *testing.T) {
			from, to := t.TempDir(), filepath.Join(t.TempDir(), "copy")
			must(t, errors.Join(replace(from, "a", 0), replace(from, "b", 0)))
			number := func(name string) int {
				b, err := os.ReadFile(filepath.Join(to, name))
				must(t, err)
				n, err := strconv.Atoi(string(b))
				must(t, err)
				return n
			}
			const burst = 20
			for round := range 30 {
				written := make(chan error, 1)
				go func() {
					var err error
					for n := round*burst + 1; n <= (round+1)*burst; n++ {
						err = errors.Join(err, replace(from, "a", n), replace(from, "b", n))
					}
					written <- err
				}()
				err := copyDir(to, from)
				must(t, errors.Join(err, <-written))
				if a, b := number("a"), number("b"); a != b && a != b+1 {
					t.Fatalf("the copy has a = %d and b = %d", a, b)
				}
			}
		})
	}
}

func TestList_ShowsChangeWithSameSizeAndTime(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "a")
	must(t, os.WriteFile(path, []byte("1"), 0o600))
	info, err := os.Stat(path)
	must(t, err)
	before, err := List(dir)
	must(t, err)
	must(t, errors.Join(os.WriteFile(path, []byte("2"), 0o600), os.Chtimes(path, info.ModTime(), info.ModTime())))
	after, err := List(dir)
	must(t, err)
	if maps.Equal(before, after) {
		t.Errorf("both listings are %v", after)
	}
}

func TestCopy_ReportsMissingDirectory(t *testing.T) {
	if err := Copy(t.TempDir(), filepath.Join(t.TempDir(), "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}
