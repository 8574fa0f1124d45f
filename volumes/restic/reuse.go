package restic

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const partialSuffix = ".partial"

// Reuse renames an earlier extraction, so that the next Restore to dir starts from it. It is either a
// complete directory, or one whose name ends in ".partial". It replaces dir's own unfinished extraction.
// If earlier doesn't exist, nothing changes, and the error wraps fs.ErrNotExist.
func Reuse(earlier, dir string) error {
	earlier = filepath.Clean(earlier)
	partial := filepath.Clean(dir) + partialSuffix
	info, err := os.Lstat(earlier)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return fmt.Errorf("reuse %s: it is not a directory", earlier)
	}
	if earlier == partial || filepath.Dir(earlier) == partial {
		return nil
	}

	if err := os.RemoveAll(partial); err != nil {
		return err
	}
	if strings.HasSuffix(earlier, partialSuffix) {
		return os.Rename(earlier, partial)
	}

	if err := os.Mkdir(partial, 0o700); err != nil {
		return err
	}
	return os.Rename(earlier, filepath.Join(partial, "volume"))
}
