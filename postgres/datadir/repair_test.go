package datadir_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	. "kineshim/postgres/pgfixture"
	"kineshim/testkit/testenv"
)

func TestRepairAccess_FixesOwnerAndMode(t *testing.T) {
	testenv.Root(t)
	for name, spoil := range map[string]func(string) error{
		"open to all":    func(dir string) error { return os.Chmod(dir, 0o777) },
		"closed":         func(dir string) error { return os.Chmod(dir, 0) },
		"a copy by root": func(dir string) error { return os.CopyFS(dir+".copy", os.DirFS(dir)) },
		"owned by root": func(dir string) error {
			return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
				return errors.Join(err, os.Lchown(path, 0, 0))
			})
		},
		"a link to another disk, and a file owned by root": func(dir string) error {
			disk := filepath.Join(filepath.Dir(dir), "disk")
			return errors.Join(os.Chown(filepath.Join(dir, "global", "pg_control"), 0, 0), os.Mkdir(disk, 0o755),
				os.Rename(dir, filepath.Join(disk, "pg")), os.Symlink(filepath.Join(disk, "pg"), dir))
		},
		"one unreadable file owned by root": func(dir string) error {
			f := filepath.Join(dir, "global", "pg_control")
			return errors.Join(os.Chown(f, 0, 0), os.Chmod(f, 0))
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := Context(t)
			n := NewNode(t, testenv.Port(t), testenv.Port(t)).WithData(ctx)
			Check(t, "break", spoil(n.Config.DataDir))
			if dir := n.Config.DataDir + ".copy"; hasFile(dir) {
				Check(t, "remove the original", os.RemoveAll(n.Config.DataDir))
				Check(t, "put the copy there", os.Rename(dir, n.Config.DataDir))
			}
			d, err := n.Inspect(ctx)
			if err != nil || !d.Complete {
				t.Errorf("inspect: %v, %q", err, d.Why)
			}
			Check(t, "start", n.Start(ctx, nil))
		})
	}
}

func hasFile(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// If the process may not repair it, the error says what to do.
func TestRepairAccess_ErrorNamesRemedy(t *testing.T) {
	testenv.Root(t)
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), testenv.Port(t)).WithData(ctx)
	Check(t, "chown", os.Chown(n.Config.DataDir, 0, 0))
	// As PostgreSQL's user, in a separate thread.
	result := make(chan error)
	go asUser(n.Dir.User.UID, result, n.RepairAccess)
	if err := <-result; !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "chown -R "+n.Dir.User.Name) {
		t.Error(err)
	}
}

func TestInspect_DetectsDamagedControlFile(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), testenv.Port(t)).WithData(ctx)
	path := filepath.Join(n.Config.DataDir, "global", "pg_control")
	whole, err := os.ReadFile(path)
	Check(t, "read", err)
	for _, at := range []int{0, 9, 35, 60, 120} {
		spoilt := append([]byte(nil), whole...)
		spoilt[at] ^= 0x41
		Check(t, "write", os.WriteFile(path, spoilt, 0o600))
		if d, err := n.Inspect(ctx); err != nil || d.Complete || d.Why == "" {
			t.Errorf("byte %d: complete %v, why %q, %v", at, d.Complete, d.Why, err)
		}
	}
	Check(t, "write", os.WriteFile(path, whole, 0o600))
	if d, err := n.Inspect(ctx); err != nil || !d.Complete {
		t.Errorf("whole again: %q, %v", d.Why, err)
	}
}

// asUser runs f with another user's privileges, in a thread that exits afterwards.
func asUser(uid int, result chan<- error, f func() error) {
	runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
	if _, _, e := syscall.RawSyscall(syscall.SYS_SETRESUID, ^uintptr(0), uintptr(uid), ^uintptr(0)); e != 0 {
		result <- e
		return
	}
	result <- f()
}

// Another user's file in the data directory must not prevent a start.
func TestRepairAccess_ForeignFileDoesNotBlockStart(t *testing.T) {
	testenv.Root(t)
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), testenv.Port(t)).WithData(ctx)
	strange := filepath.Join(n.Config.DataDir, "notes.txt")
	Check(t, "write", os.WriteFile(strange, nil, 0o600))
	result := make(chan error)
	go asUser(n.Dir.User.UID, result, n.RepairAccess)
	if err := <-result; !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "notes.txt") {
		t.Errorf("repair: %v", err)
	}
	go asUser(n.Dir.User.UID, result, n.Inspector.CheckAccess)
	if err := <-result; err != nil {
		t.Errorf("CheckAccess() = %v, which would prevent the repair of real damage", err)
	}
	if fi, err := os.Stat(filepath.Join(n.Config.DataDir, "PG_VERSION")); err != nil || fi.Mode().Perm()&0o600 != 0o600 {
		t.Errorf("the others: %v, %v", fi, err)
	}
	Check(t, "start", n.Start(ctx, nil))
}
