package pgshared

import (
	"errors"
	"io/fs"
	"os"
	"strings"
)

// WALDirectory is the only shared directory that grows quickly without applications.
const WALDirectory = "pg_wal"

// DirectorySizes returns the bytes in each directory of a data directory, by name. It leaves out base,
// which has the databases and their sessions' temporary files.
func DirectorySizes(dataDir string) (map[string]int64, error) {
	sizes := map[string]int64{}
	err := fs.WalkDir(os.DirFS(dataDir), ".", func(path string, entry fs.DirEntry, err error) error {
		if path == "base" {
			return fs.SkipDir
		}

		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) { // PostgreSQL has just deleted it
			return nil
		}
		if err != nil {
			return err
		}

		if top, _, isInDirectory := strings.Cut(path, "/"); isInDirectory {
			sizes[top] += info.Size()
		} else if entry.IsDir() && path != "." {
			sizes[path] = 0
		}
		return nil
	})
	return sizes, err
}
