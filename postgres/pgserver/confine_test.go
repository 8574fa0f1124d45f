package pgserver_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/postgres/landlock"
	"kineshim/postgres/osuser"
	"kineshim/postgres/pgexec"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/testenv"
)

// confinedEnv makes the test binary act as a kineshim under its systemd unit, with the data
// directory that it names.
const confinedEnv = "POSTGRES_TEST_CONFINED"

// A user who can run programs through PostgreSQL, as a superuser can, reaches neither the cluster's
// keys nor the control socket.
func TestConfinement_HidesPrivateFiles(t *testing.T) {
	if !landlock.Supported() {
		t.Skip(landlock.ErrUnsupported)
	}
	testenv.Slow(t, "starts PostgreSQL")
	pgtest.Require(t)
	testenv.PureGo(t)
	ctx := Context(t)
	dir := TempDir(t)
	self, err := os.Open("/proc/self/exe") // the test binary's directory is closed to other users
	Check(t, "open the test binary", err)
	defer self.Close()
	cmd := exec.CommandContext(ctx, "/proc/self/fd/3")
	cmd.Env, cmd.ExtraFiles, cmd.Dir = append(os.Environ(), confinedEnv+"="+dir), []*os.File{self}, "/"
	if os.Geteuid() == 0 {
		usr, err := osuser.Lookup("")
		Check(t, "user", err)
		Check(t, "chown", os.Chown(dir, usr.UID, usr.GID))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: usr.Credential}
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	want := "own files: true\nsecret by SQL: false\nsecret by a program: false\nconfined: true\n"
	if _, got, _ := strings.Cut(string(out), "---\n"); got != want {
		t.Errorf("%s\nwant %s", out, want)
	}
}

// runConfined starts PostgreSQL and tries to access the private files.
func runConfined(dir string) {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	if _, _, errno := syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0, 0); errno != 0 {
		fmt.Println("no_new_privs:", errno)
		os.Exit(1)
	}
	secret := filepath.Join(dir, "secret")
	cfg := NewConfig(dir, 1, 2)
	cfg.Private, cfg.TLS = dir, nil
	s, err := pgserver.New(cfg)
	err = errors.Join(err, os.WriteFile(secret, []byte("key"), 0o600))
	if err == nil {
		err = errors.Join(s.InitDB(ctx), s.Start(ctx, nil))
	}
	if err == nil {
		_, err = s.Freeze(ctx)
	}
	if err == nil {
		_, _, err = s.Promote(ctx, 1)
	}
	if err == nil {
		err = s.ConnectSolo(ctx)
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	conn, err := s.Process.Connect(ctx, "postgres", "off")
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	try := func(sql string) bool {
		err := pgsession.Execute(ctx, conn, sql)
		fmt.Fprintln(os.Stderr, sql, err)
		return err == nil
	}
	child, _ := s.Process.Current()
	confined := func(pid int) bool {
		is, err := pgexec.IsConfined(pid)
		return is && err == nil
	}
	results := fmt.Sprintf("---\nown files: %t\nsecret by SQL: %t\nsecret by a program: %t\nconfined: %t\n",
		try(`SELECT pg_read_file('PG_VERSION')`), try(`SELECT pg_read_file('`+secret+`')`),
		try(`CREATE TEMP TABLE x (t text); COPY x FROM PROGRAM 'cat `+secret+`'`),
		confined(child.PID) && !confined(os.Getpid()))
	pgsession.CloseSession(conn)
	if err := s.Close(ctx); err != nil {
		results += err.Error()
	}
	fmt.Print(results)
	os.Exit(0)
}
