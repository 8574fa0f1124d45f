package pgtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// neededPrograms are the programs that kineshim runs.
var neededPrograms = []string{"postgres", "initdb", "pg_basebackup", "pg_rewind", "pg_controldata"}

// neededModules are the modules that kineshim's sessions and walreceivers use.
var neededModules = []string{"plpgsql.so", "libpqwalreceiver.so"}

// Copy is a copy of an installation, which tests may upgrade, damage or remove while servers run.
// Programs and Modules are its directories; the programs are copied and the modules are symlinked.
type Copy struct {
	Programs, Modules string
	// of holds the original's directories for programs, modules and other files; root precedes
	// these paths in the copy.
	of   struct{ programs, modules, share string }
	root string
}

// CopyAt returns the copy below root of the PostgreSQL whose programs are in dir, whether or not it
// exists yet. PostgreSQL finds its other files by their path relative to its program, which is
// therefore the same in the copy.
func CopyAt(dir, root string) (*Copy, error) {
	out, err := exec.Command(filepath.Join(dir, "pg_config"), "--bindir", "--pkglibdir", "--sharedir").Output()
	if err != nil {
		return nil, fmt.Errorf("pg_config: %w", err)
	}
	paths := strings.Split(strings.TrimSpace(string(out)), "\n")
	if len(paths) != 3 {
		return nil, fmt.Errorf("pg_config: expected three directories, got %q", paths)
	}
	c := &Copy{Programs: root + paths[0], Modules: root + paths[1], root: root}
	c.of.programs, c.of.modules, c.of.share = paths[0], paths[1], paths[2]
	return c, nil
}

// Make creates the copy.
func (c *Copy) Make() error {
	share := c.root + c.of.share
	for _, dir := range []string{c.Programs, c.Modules, filepath.Dir(share)} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	errs := []error{os.Symlink(c.of.share, share)}
	for _, name := range neededPrograms {
		errs = append(errs, replaceFile(filepath.Join(c.Programs, name), filepath.Join(c.of.programs, name)))
	}
	entries, err := os.ReadDir(c.of.modules)
	for _, e := range entries {
		errs = append(errs, os.Symlink(filepath.Join(c.of.modules, e.Name()), filepath.Join(c.Modules, e.Name())))
	}
	return errors.Join(append(errs, err)...)
}

// Upgrade replaces all programs, and installs modules that a running server can't load, like those
// of a newer minor version. Servers can't start until Finish.
func (c *Copy) Upgrade() (err error) {
	for _, name := range neededPrograms {
		err = errors.Join(err, replaceFile(filepath.Join(c.Programs, name), filepath.Join(c.Programs, name)))
	}
	for _, name := range neededModules {
		err = errors.Join(err, replaceFile(filepath.Join(c.Modules, name), os.DevNull))
	}
	return err
}

// Finish makes the modules match the programs.
func (c *Copy) Finish() (err error) {
	for _, name := range neededModules {
		err = errors.Join(err, replaceFile(filepath.Join(c.Modules, name), filepath.Join(c.of.modules, name)))
	}
	return err
}

// replaceFile replaces a file with a copy of another as dpkg does: atomically, while the old one
// may be running.
func replaceFile(path, by string) error {
	b, err := os.ReadFile(by)
	if err != nil {
		return err
	}
	if err := os.WriteFile(path+".dpkg-new", b, 0o755); err != nil {
		return err
	}
	return os.Rename(path+".dpkg-new", path)
}
