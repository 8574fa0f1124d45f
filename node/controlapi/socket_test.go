package controlapi

import (
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"kineshim/internal/process/loglimit"
	"kineshim/postgres/pgexec"

	"golang.org/x/sys/unix"
)

// nobody is an unprivileged account that every Linux has.
const nobody = 65534

// dialAsNobody connects from a thread that isn't root's.
func dialAsNobody(t *testing.T, path string) net.Conn {
	t.Helper()
	type result struct {
		c   net.Conn
		err error
	}
	done, over := make(chan result), make(chan struct{})
	defer close(over)
	var dial func()
	dial = func() {
		runtime.LockOSThread()              // never unlocked: the thread exits with this goroutine
		if unix.Gettid() == unix.Getpid() { // but not the main one, whose user is the process's for others
			go dial()
			<-over
			runtime.UnlockOSThread()
			return
		}
		if os.Geteuid() == 0 {
			if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, nobody, nobody, nobody); errno != 0 { // of this thread only
				done <- result{nil, errno}
				return
			}
		}
		c, err := net.Dial("unix", path)
		done <- result{c, err}
	}
	go dial()
	r := <-done
	if r.err != nil {
		t.Fatal(r.err)
	}
	t.Cleanup(func() { r.c.Close() })
	return r.c
}

// openSocket listens at a path that everybody may use.
func openSocket(t *testing.T) (path string, ln controlListener) {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "kineshim-control-") // accessible to the user nobody
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	path = filepath.Join(dir, "sock")
	raw, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	for name, mode := range map[string]os.FileMode{dir: 0o755, path: 0o666} {
		if err := os.Chmod(name, mode); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { raw.Close() })
	return path, controlListener{raw, slog.New(slog.DiscardHandler), loglimit.New(loglimit.EveryMinute)}
}

// connectAndEnd has the test run this process: it connects descriptor 3 to the socket, as nobody.
const connectAndEnd = "KINESHIM_TEST_CONNECT_AND_END"

// A program that PostgreSQL has started could connect, pass the connection to another process, and
// exit before it is identified.
func TestControlSocket_RefusesExitedCaller(t *testing.T) {
	if path := os.Getenv(connectAndEnd); path != "" {
		if os.Geteuid() == 0 {
			if err := unix.Setresuid(nobody, nobody, nobody); err != nil {
				t.Fatal(err)
			}
		}
		if err := unix.Connect(3, &unix.SockaddrUnix{Name: path}); err != nil {
			t.Fatal(err)
		}
		return
	}
	path, ln := openSocket(t)
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	connection := os.NewFile(uintptr(fd), "the connection that is handed on")
	defer connection.Close()
	caller := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	caller.Env, caller.ExtraFiles = append(os.Environ(), connectAndEnd+"="+path), []*os.File{connection}
	if out, err := caller.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	go func() {
		if c, err := ln.Accept(); err == nil { // returns an error at the end of the test
			c.Write([]byte("x"))
		}
	}()
	if n, err := unix.Read(fd, make([]byte, 1)); n != 0 || err != nil {
		t.Errorf("it is let in: %d, %v", n, err)
	}
}

// PostgreSQL runs as the user who owns the control socket.
func TestControlSocket_RefusesPostgresChildren(t *testing.T) {
	path, ln := openSocket(t)
	go func() { // answers accepted connections
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			c.Write([]byte("x"))
			c.Close()
		}
	}()
	welcome := func() bool {
		c := dialAsNobody(t, path)
		c.SetReadDeadline(time.Now().Add(10 * time.Second))
		_, err := c.Read(make([]byte, 1))
		return err == nil
	}
	// it is when the test is repeated: see below
	if confined, err := pgexec.IsConfined(os.Getpid()); err != nil || !confined && !welcome() {
		t.Error("a user's own program is refused")
	}
	// As PostgreSQL's have it. This process keeps it: no other test connects as somebody else.
	if err := unix.Prlimit(0, unix.RLIMIT_MSGQUEUE, &unix.Rlimit{}, nil); err != nil {
		t.Fatal(err)
	}
	if welcome() {
		t.Error("a program that PostgreSQL has started is let in")
	}
}
