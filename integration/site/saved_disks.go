package site

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// maxStageAge leaves a test an hour until a saved volume backup would be reported as old.
// Certificates, and the result of a scrub, are valid for much longer.
const maxStageAge = 2 * time.Hour

// savedDisks is a directory of stages, which processes share under a lock. A stage consists of
// NAME/files and NAME/key. The key is written last and deleted first, so a stage that a killed
// process has partly saved or deleted is never used.
type savedDisks struct {
	dir, key string
}

// save replaces a stage with copies of the paths, which are relative to siteDir.
func (d savedDisks) save(name, siteDir string, paths []string) error {
	lock, err := d.lock()
	if err != nil {
		return err
	}
	defer lock.Close()

	if err := d.remove(name); err != nil {
		return err
	}
	files := filepath.Join(d.dir, name, "files")
	if err := os.MkdirAll(files, 0o755); err != nil {
		return err
	}
	if err := copyTrees(lock, siteDir, files, paths...); err != nil {
		return err
	}

	if err := unix.Syncfs(int(lock.Fd())); err != nil {
		return fmt.Errorf("sync %s: %w", d.dir, err)
	}
	return os.WriteFile(d.keyFile(name), []byte(d.key), 0o644)
}

// restore deletes all unusable stages. If the named one remains, it copies its files into siteDir.
func (d savedDisks) restore(name, siteDir string, now time.Time) (found bool, err error) {
	lock, err := d.lock()
	if err != nil {
		return false, err
	}
	defer lock.Close()

	stages, err := os.ReadDir(d.dir)
	if err != nil {
		return false, err
	}
	for _, stage := range stages {
		if d.usable(stage.Name(), now) {
			continue
		}
		if err := d.remove(stage.Name()); err != nil {
			return false, err
		}
	}

	if !d.usable(name, now) {
		return false, nil
	}
	return true, copyTrees(lock, filepath.Join(d.dir, name, "files"), siteDir, ".")
}

func (d savedDisks) keyFile(name string) string { return filepath.Join(d.dir, name, "key") }

func (d savedDisks) usable(name string, now time.Time) bool {
	key, err := os.ReadFile(d.keyFile(name))
	if err != nil || string(key) != d.key {
		return false
	}
	info, err := os.Stat(d.keyFile(name))
	if err != nil {
		return false
	}

	age := now.Sub(info.ModTime())
	return age >= 0 && age < maxStageAge
}

func (d savedDisks) remove(name string) error {
	if err := os.RemoveAll(d.keyFile(name)); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(d.dir, name))
}

// lock locks the directory until the result is closed.
func (d savedDisks) lock() (*os.File, error) {
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return nil, err
	}
	dir, err := os.Open(d.dir)
	if err != nil {
		return nil, err
	}

	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		dir.Close()
		return nil, fmt.Errorf("lock %s: %w", d.dir, err)
	}
	return dir, nil
}

// copyTrees copies paths from one directory to another, with the device files and extended
// attributes in which an overlay records deletions. cp inherits the lock, because it continues if
// this process is killed.
func copyTrees(lock *os.File, from, to string, paths ...string) error {
	flags := []string{"--archive", "--preserve=xattr", "--parents", "--target-directory", to}
	cmd := exec.Command("cp", slices.Concat(flags, paths)...)
	cmd.Dir = from
	cmd.ExtraFiles = []*os.File{lock}

	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s to %s: %w: %s", from, to, err, out)
	}
	return nil
}
