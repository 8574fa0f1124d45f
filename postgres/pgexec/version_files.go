package pgexec

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"kineshim/internal/fsutil"
)

// versionFiles returns the paths of PG_VERSION: the data directory's own, and then each database's
// copy.
func versionFiles(dataDir string) []string {
	paths := []string{filepath.Join(dataDir, "PG_VERSION")}
	databases, _ := os.ReadDir(filepath.Join(dataDir, "base")) // there may be no data yet
	for _, e := range databases {
		if _, err := strconv.ParseUint(e.Name(), 10, 32); err == nil && e.IsDir() {
			paths = append(paths, filepath.Join(dataDir, "base", e.Name(), "PG_VERSION"))
		}
	}
	return paths
}

// dataMajor returns a data directory's major version; fs.ErrNotExist if there is none. PG_VERSION has
// no checksum, and one flipped bit turns 15 into 14 or 17, so the majority of its copies decides.
func dataMajor(dataDir string) (int, error) {
	paths := versionFiles(dataDir)
	votes, best := map[int]int{}, 0
	for _, path := range paths {
		if major, err := readVersion(path); err == nil {
			if votes[major]++; votes[major] > votes[best] {
				best = major
			}
		}
	}
	if len(votes) == 0 {
		return readVersion(paths[0])
	}
	return best, nil
}

func readVersion(path string) (int, error) {
	b, err := fsutil.ReadFile(path)
	if err != nil {
		return 0, err
	}
	major, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", path, err)
	}
	return major, nil
}

// RestoreVersionFiles rewrites the copies of PG_VERSION that differ from the majority.
func (r *Runner) RestoreVersionFiles() error {
	major, err := dataMajor(r.cfg.DataDir)
	if err != nil {
		return fmt.Errorf("determine the data's version: %w", err)
	}
	want := fmt.Sprintln(major)
	for _, path := range versionFiles(r.cfg.DataDir) {
		if b, err := fsutil.ReadFile(path); err == nil && string(b) == want {
			continue
		}
		r.log.Warn("rewriting a damaged file", "file", path)
		if err := r.dir.WriteDurably(path, []byte(want)); err != nil {
			return err
		}
	}
	return nil
}
