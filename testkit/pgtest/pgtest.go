// Package pgtest runs throw-away PostgreSQL servers for tests. They listen only on a unix socket,
// in a directory of their own below /tmp, and die with the process that started them.
package pgtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/testkit/pgtest/pgbin"
	"kineshim/testkit/program"
)

const (
	// Port is part of every server's socket name; nothing listens on TCP.
	Port = 5432
	// Password is that of every role.
	Password = "throw-away"
	// Role owns the databases that engines use, as in a real cluster.
	Role = "kine"

	startBound  = 30 * time.Second
	killTimeout = 10 * time.Second
)

// Server is one PostgreSQL. Its methods are for one goroutine at a time.
type Server struct {
	// Dir holds the data and the socket.
	Dir string
	bin string
	// postmaster is nil while the server does not run.
	postmaster *program.Child
	args       []string
}

// Start creates a database cluster and starts it. settings are name=value; fsync is off unless they
// turn it on. Call Remove when it is no longer needed.
func Start(settings ...string) (*Server, error) {
	bin, err := pgbin.Dir()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("/tmp", "ks-pg-")
	if err != nil {
		return nil, err
	}
	s := newServer(dir, bin, append([]string{"fsync=off"}, settings...))
	if err := s.found(); err != nil {
		return nil, errors.Join(err, s.Remove())
	}
	return s, nil
}

func newServer(dir, bin string, settings []string) *Server {
	s := &Server{Dir: dir, bin: bin, args: []string{"-c", "max_connections=100"}}
	for _, setting := range settings {
		s.args = append(s.args, "-c", setting)
	}
	return s
}

// found creates a database cluster with Role, and starts the server.
func (s *Server) found() error {
	if err := s.init(); err != nil {
		return err
	}
	if err := s.Resume(); err != nil {
		return err
	}
	return s.Exec("CREATE ROLE " + Role + " LOGIN PASSWORD '" + Password + "'")
}

// Require skips the test with -short, or if PostgreSQL isn't installed.
func Require(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts PostgreSQL: run make test-all, or omit -short")
	}
	pgbin.Require(t)
}

// New is Require and Start for one test. It removes the server at the test's end.
func New(t testing.TB, settings ...string) *Server {
	t.Helper()
	Require(t)
	s, err := Start(settings...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Remove(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// Command runs one of PostgreSQL's programs. For root it uses the OS user postgres, because
// PostgreSQL refuses root. The command dies with the thread that starts it.
func (s *Server) Command(name string, args ...string) (*exec.Cmd, error) {
	cmd := exec.Command(filepath.Join(s.bin, name), args...)
	cmd.Dir = s.Dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGQUIT}
	if os.Geteuid() != 0 {
		return cmd, nil
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		return nil, err
	}
	uid, err1 := strconv.Atoi(u.Uid)
	gid, err2 := strconv.Atoi(u.Gid)
	if err := errors.Join(err1, err2, os.Chown(s.Dir, uid, gid)); err != nil {
		return nil, err
	}
	cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	return cmd, nil
}

func (s *Server) data() string { return filepath.Join(s.Dir, "data") }

// init creates a database cluster. In a full test run, the first caller leaves a copy in the shared
// directory, and the others copy it in 10% of initdb's time.
func (s *Server) init() error {
	// The path differs in each run, and doesn't affect results. os.Getenv would make it part of the
	// key of go test's cache.
	shared, _ := syscall.Getenv("KINESHIM_BIN_DIR")
	if shared == "" {
		return s.initdb()
	}
	made := filepath.Join(shared, "pgdata"+strings.ReplaceAll(s.bin, "/", "-"))
	if _, err := os.Stat(made); err == nil {
		return copyAll(made, s.data())
	}
	if err := s.initdb(); err != nil {
		return err
	}
	unfinished := made + "-" + filepath.Base(s.Dir)
	if err := copyAll(s.data(), unfinished); err != nil {
		return err
	}
	if os.Rename(unfinished, made) != nil { // another test was faster
		return os.RemoveAll(unfinished)
	}
	return nil
}

func copyAll(from, to string) error {
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s: %w: %s", from, err, out)
	}
	return nil
}

func (s *Server) initdb() error {
	password := filepath.Join(s.Dir, "password") // in a directory of 0700
	if err := os.WriteFile(password, []byte(Password+"\n"), 0o644); err != nil {
		return err
	}
	return s.run("initdb", "-D", s.data(), "-U", "super", "--auth=scram-sha-256", "--pwfile="+password,
		"-E", "UTF8", "--locale=C", "-N")
}

// run runs one of PostgreSQL's programs to its end.
func (s *Server) run(name string, args ...string) error {
	cmd, err := s.Command(name, args...)
	if err != nil {
		return err
	}
	runtime.LockOSThread() // another server's thread, which exits with it, must not be this one
	defer runtime.UnlockOSThread()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}

// Resume restarts the server after Kill, and waits until it answers. The socket's directory has
// mode 0700, from MkdirTemp.
func (s *Server) Resume() error {
	cmd, err := s.Command("postgres", append([]string{"-D", s.data(), "-k", s.Dir, "-p", strconv.Itoa(Port),
		"-c", "listen_addresses=", "-c", "logging_collector=off"}, s.args...)...)
	if err != nil {
		return err
	}
	if s.postmaster, err = program.StartLogged(cmd, filepath.Join(s.Dir, "log"), nil); err != nil {
		return err
	}
	for deadline := time.Now().Add(startBound); ; time.Sleep(10 * time.Millisecond) {
		err := s.Exec("SELECT 1")
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("start postgres: %w", err)
		}
	}
}

// Exec runs a statement as the superuser. Several goroutines may call it at a time.
func (s *Server) Exec(sql string) error {
	ctx, cancel := context.WithTimeout(context.Background(), startBound)
	defer cancel()
	conn, err := pgx.Connect(ctx, s.SuperDSN("postgres"))
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	_, err = conn.Exec(ctx, sql)
	return err
}

// Kill stops the whole server at once, like a power cut: it sends SIGKILL to the postmaster, and
// waits until its children have exited.
func (s *Server) Kill() {
	if s.postmaster == nil {
		return
	}
	_ = syscall.Kill(s.postmaster.PID, syscall.SIGKILL) // it may be gone
	<-s.postmaster.Done
	s.postmaster = nil
	_ = program.KillAll(s.Processes, killTimeout) // those that survive use files that are removed
	_ = os.Remove(filepath.Join(s.data(), "postmaster.pid"))
}

// Processes returns the PIDs of this server's processes.
func (s *Server) Processes() []int { return program.In(s.data()) }

// Remove kills the server and removes its files.
func (s *Server) Remove() error {
	s.Kill()
	return os.RemoveAll(s.Dir)
}

// SuperDSN connects as the superuser.
func (s *Server) SuperDSN(database string) string { return s.dsn("super", database, s.Dir) }

// DSN connects as Role, to the server's socket.
func (s *Server) DSN(database string) string { return s.dsn(Role, database, s.Dir) }

// DSNAt connects as Role, to a socket in another directory.
func (s *Server) DSNAt(database, socketDir string) string { return s.dsn(Role, database, socketDir) }

func (s *Server) dsn(role, database, dir string) string {
	return fmt.Sprintf("postgres://%s:%s@/%s?host=%s&port=%d", role, Password, database, dir, Port)
}

// CreateDatabase creates a database that Role owns.
func (s *Server) CreateDatabase(name string) error {
	return s.Exec("CREATE DATABASE " + pgx.Identifier{name}.Sanitize() + " OWNER " + Role)
}

// DropDatabase removes a database, if it exists, and terminates its sessions.
func (s *Server) DropDatabase(name string) error {
	return s.Exec("DROP DATABASE IF EXISTS " + pgx.Identifier{name}.Sanitize() + " WITH (FORCE)")
}

// Admin opens a superuser's session for one test.
func (s *Server) Admin(t testing.TB, database string) *pgx.Conn {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), startBound)
	defer cancel()
	conn, err := pgx.Connect(ctx, s.SuperDSN(database))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}
