package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/failover/landlock"
)

// confinedEnv makes the test binary act as a kineshim under its systemd unit, with the data
// directory that it names.
const confinedEnv = "POSTGRES_TEST_CONFINED"

// Whoever can run programs through PostgreSQL, as a superuser can, reaches neither the cluster's
// keys nor the control socket.
func TestPostgreSQLCannotReadPrivateFiles(t *testing.T) {
	if !landlock.Supported() {
		t.Skip("SKIPPED: ", landlock.ErrUnsupported)
	}
	ctx := testContext(t)
	dir := tempDir(t)
	self, err := os.Open("/proc/self/exe") // the test binary's directory is closed to other users
	check(t, "open the test binary", err)
	defer self.Close()
	cmd := exec.CommandContext(ctx, "/proc/self/fd/3")
	cmd.Env, cmd.ExtraFiles, cmd.Dir = append(os.Environ(), confinedEnv+"="+dir), []*os.File{self}, "/"
	if os.Geteuid() == 0 {
		usr, err := lookupUser("")
		check(t, "user", err)
		check(t, "chown", os.Chown(dir, usr.uid, usr.gid))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: usr.credential}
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

// Without the unit, PostgreSQL's programs can read the keys. The log must tell.
func TestUnconfinedPostgreSQLIsReported(t *testing.T) {
	if on, err := unix.PrctlRetInt(unix.PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0); err != nil || on == 1 {
		t.Skip("SKIPPED: this process has no_new_privs")
	}
	for name, c := range map[string]struct {
		usr  osUser
		want int
	}{"as kineshim's user": {osUser{}, 1}, "as another user": {osUser{credential: &syscall.Credential{Uid: 1}}, 0}} {
		var log strings.Builder
		s := &Server{log: slog.New(slog.NewTextHandler(&log, nil))}
		confinement := newConfinement(Config{Private: t.TempDir()}, c.usr)
		for range 2 {
			if s.enter(confinement) {
				t.Fatalf("%s: it is confined", name)
			}
		}
		if n := strings.Count(log.String(), "can't keep PostgreSQL from reading the cluster's keys"); n != c.want {
			t.Errorf("%s: %d warnings, want %d: %s", name, n, c.want, log.String())
		}
	}
}

func TestConfinement_Needed(t *testing.T) {
	private := t.TempDir()
	in := func(name string) string { return filepath.Join(private, name) }
	for _, dir := range []string{"pgdata.next", "pgdata.any", "pgdatabase", "tls", "disk/pg", "sock"} {
		check(t, "mkdir", os.MkdirAll(in(dir), 0o700))
	}
	check(t, "link", errors.Join(os.Symlink("disk/pg", in("pgdata")), os.Symlink(".", in("pgdata.up")),
		os.Symlink(in("tls"), in("sock/upgrade"))))
	c := &confinement{private: private, dataDir: in("pgdata"), others: []string{in("sock/upgrade")}}
	needed := c.needed()
	for name, want := range map[string]bool{
		"pgdata.next": true, "pgdata.any": true, "disk/pg": true, "pgdatabase": false, "tls": false, ".": false,
	} {
		if slices.Contains(needed, in(name)) != want {
			t.Errorf("%s is accessible: %t, want %t", name, !want, want)
		}
	}
}

// runConfined starts PostgreSQL and tries to access the private files.
func runConfined(dir string) {
	ctx, cancel := context.WithTimeout(context.Background(), waitFor)
	defer cancel()
	if _, _, errno := syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0, 0); errno != 0 {
		fmt.Println("no_new_privs:", errno)
		os.Exit(1)
	}
	secret := filepath.Join(dir, "secret")
	cfg := testConfig(dir, 1, 2)
	cfg.Private, cfg.TLS = dir, nil
	s, err := New(cfg)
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
	conn, err := s.local(ctx, "postgres", "off")
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	try := func(sql string) bool {
		err := Execute(ctx, conn, sql)
		fmt.Fprintln(os.Stderr, sql, err)
		return err == nil
	}
	child, _ := s.current()
	confined := func(pid int) bool {
		is, err := IsConfined(pid)
		return is && err == nil
	}
	results := fmt.Sprintf("---\nown files: %t\nsecret by SQL: %t\nsecret by a program: %t\nconfined: %t\n",
		try(`SELECT pg_read_file('PG_VERSION')`), try(`SELECT pg_read_file('`+secret+`')`),
		try(`CREATE TEMP TABLE x (t text); COPY x FROM PROGRAM 'cat `+secret+`'`), confined(child.pid) && !confined(os.Getpid()))
	CloseSession(conn)
	if err := s.Close(ctx); err != nil {
		results += err.Error()
	}
	fmt.Print(results)
	os.Exit(0)
}
