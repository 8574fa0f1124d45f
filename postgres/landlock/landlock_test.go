package landlock

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// hidden runs the script in a shell, in dir, with dir hidden except for two entries.
func hidden(t *testing.T, dir, script string) (string, error) {
	t.Helper()
	type result struct {
		out []byte
		err error
	}
	done := make(chan result)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with this goroutine
		if err := errors.Join(unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), Hide(dir, []string{
			filepath.Join(dir, "open"), filepath.Join(dir, "file"), filepath.Join(dir, "missing"),
		})); err != nil {
			done <- result{err: err}
			return
		}
		cmd := exec.Command("sh", "-c", script)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		done <- result{out, err}
	}()
	r := <-done
	return strings.TrimSpace(string(r.out)), r.err
}

func TestHide_AllowsOnlyExceptions(t *testing.T) {
	if !Supported() {
		t.Skip(ErrUnsupported)
	}
	dir := filepath.Join(t.TempDir(), "link") // like a data directory on another disk
	if err := os.Symlink(t.TempDir(), dir); err != nil {
		t.Fatal(err)
	}
	for path, text := range map[string]string{
		"secret": "key", "keys/secret": "key", "file": "known", "open/file": "known",
	} {
		path = filepath.Join(dir, path)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	for script, works := range map[string]bool{
		"cat file": true, "cat open/file": true, "echo x >open/new && mv open/new open/other && rm open/other": true,
		"ls /etc":           true,
		"echo x >/dev/null": true,
		"cat secret":        false, "cat keys/secret": false, "ls keys": false, "ls .": false, "echo x >new": false,
		"rm keys/secret": false,
		"mv keys other":  false, "mv open/file new": false, "ln secret open/secret": false,
	} {
		out, err := hidden(t, dir, script)
		if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
			t.Fatalf("%s: %v", script, err)
		}
		if (err == nil) != works {
			t.Errorf("%s: %v, %s", script, err, out)
		}
	}
	if _, err := os.ReadFile(filepath.Join(dir, "secret")); err != nil {
		t.Errorf("this process itself: %v", err)
	}
}

func TestHide_BlocksSignalsToOutside(t *testing.T) {
	if version() < abiScope {
		t.Skip("needs Linux 6.12 or later")
	}
	if out, err := hidden(t, t.TempDir(), fmt.Sprintf("kill -0 %d", os.Getpid())); err == nil {
		t.Errorf("this process can be signalled: %s", out)
	}
}
