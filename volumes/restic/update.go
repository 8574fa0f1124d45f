package restic

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
)

const (
	// A file counts as sparse if it occupies minHoleBytes less than its size.
	minHoleBytes = 1 << 20
	// sparseGrowthBytes is how much a sparse file can grow in an update, and still keep its holes.
	sparseGrowthBytes = 1 << 30
	statBlockBytes    = 512
)

// createPartial provides a directory in which no other user can replace anything with a link.
func createPartial(partial string) error {
	info, err := os.Lstat(partial)
	if err == nil && info.IsDir() && int(statOf(info).Uid) == os.Geteuid() {
		return os.Chmod(partial, 0o700)
	}

	if err := os.RemoveAll(partial); err != nil {
		return err
	}
	return os.Mkdir(partial, 0o700)
}

// prepareUpdate leaves in partial only what restic updates correctly, where restic expects it.
func (r *Repository) prepareUpdate(ctx context.Context, id, partial string) error {
	top, err := os.ReadDir(partial)
	if err != nil {
		return err
	}

	if !r.Incremental() || len(top) != 1 {
		for _, e := range top {
			if err := os.RemoveAll(filepath.Join(partial, e.Name())); err != nil {
				return err
			}
		}
		return nil
	}

	name, err := r.topName(ctx, id)
	if err != nil {
		return err
	}
	if name != top[0].Name() {
		if err := os.Rename(filepath.Join(partial, top[0].Name()), filepath.Join(partial, name)); err != nil {
			return err
		}
	}
	return simplify(ctx, partial)
}

// topName returns the name of a snapshot's directory.
func (r *Repository) topName(ctx context.Context, id string) (string, error) {
	out, err := r.run(ctx, job{args: []string{"cat", "snapshot", id}})
	if err != nil {
		return "", err
	}

	var snapshot struct{ Paths []string }
	if err := json.Unmarshal(out, &snapshot); err != nil {
		return "", fmt.Errorf("parse snapshot %.8s: %w", id, err)
	}
	if len(snapshot.Paths) != 1 {
		return "", fmt.Errorf("snapshot %.8s is not a backup of one directory", id)
	}
	return filepath.Base(snapshot.Paths[0]), nil
}

// simplify reduces a tree to directories, and regular files with one name. restic recreates the rest
// without a download. As of 0.18, it would otherwise:
//   - replace a changed file that has hard links with an empty one, and write only the changed parts;
//   - keep a hard link between two files that have become separate, if their content is the same;
//   - open a FIFO or a device that has become a file, and hang.
func simplify(ctx context.Context, dir string) error {
	// restic stores the content under a file's first name, in the order of this walk.
	firstNames := map[uint64]string{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		info, err := e.Info()
		if err != nil {
			return err
		}

		stat := statOf(info)
		switch {
		case info.IsDir():
			return allowOwner(path, info, 0o700)
		case !info.Mode().IsRegular(), firstNames[stat.Ino] != "":
			return os.Remove(path)
		case stat.Nlink > 1:
			firstNames[stat.Ino] = path
			return nil
		}
		return prepareFile(path)
	})
	if err != nil {
		return err
	}

	for _, path := range firstNames {
		if err := prepareFile(path); err != nil {
			return err
		}
	}
	return nil
}

// prepareFile gets a regular file that has no other name within the extraction.
func prepareFile(path string) error {
	info, err := os.Lstat(path)
	if err != nil {
		return err
	}
	if statOf(info).Nlink > 1 {
		return os.Remove(path)
	}

	// restic takes a file that it can't read for a new one, and wouldn't overwrite its data with zeros.
	if err := allowOwner(path, info, 0o600); err != nil {
		return err
	}

	// restic allocates all holes of a file that it updates, unless it has to shorten that file.
	if info.Size()-statOf(info).Blocks*statBlockBytes >= minHoleBytes {
		if os.Truncate(path, info.Size()+sparseGrowthBytes) != nil {
			return os.Remove(path)
		}
	}
	return nil
}

// allowOwner adds permissions, which matters unless we are root. restic sets the final ones.
func allowOwner(path string, info fs.FileInfo, needed fs.FileMode) error {
	if info.Mode()&needed == needed {
		return nil
	}
	return os.Chmod(path, info.Mode()|needed)
}

var obstacle = regexp.MustCompile(`(?s)^(.+): Remove\w+: remove /.*: directory not empty$`)

// removeObstacles deletes the directories that restic has failed to replace with a link or a special
// file, and reports whether it has deleted any.
func removeObstacles(partial string, failures []string) (removed bool) {
	root, err := os.OpenRoot(partial)
	if err != nil {
		return false
	}
	defer root.Close()

	for _, failure := range failures {
		if match := obstacle.FindStringSubmatch(failure); match != nil && root.RemoveAll(match[1]) == nil {
			removed = true
		}
	}
	return removed
}

func statOf(info fs.FileInfo) *syscall.Stat_t { return info.Sys().(*syscall.Stat_t) }
