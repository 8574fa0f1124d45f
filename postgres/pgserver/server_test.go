package pgserver_test

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/k3s-io/kine/pkg/drivers"
	_ "github.com/k3s-io/kine/pkg/drivers/pgsql"

	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

func TestNew_ReportsAllErrors(t *testing.T) {
	_, err := pgserver.New(postgres.Config{
		DataDir:  "relative",
		StateDir: "/tmp/" + strings.Repeat("long/", 20) + "er",
		Port:     70000,
		Peer:     postgres.HostPort{Host: "a b", Port: 0},
		Secrets:  postgres.Secrets{Superuser: "tiny", Replication: TestSecrets.Replication, Kine: "with a space in it"},
		Settings: map[string]string{
			"fsync": "off", "Work_Mem": "1MB", "work_mem": "1MB\nfsync=off", "synchronous_standby_names": "",
		},
		SlotKeep:  "-1",
		OSUser:    "nobody-of-this-name",
		BinDir:    "/nonexistent",
		SocketDir: "",
	})
	if err == nil {
		t.Fatal("no error")
	}
	for _, want := range []string{
		`data directory "relative"`, "socket_dir", "the limit is 107", "port 70000", "peer port 0", `peer host "a b"`,
		"password of kineshim:", "password of kine:", "postgres setting fsync: not allowed", `"Work_Mem"`, "work_mem: " +
			"the value has a line break",
		"synchronous_standby_names: not allowed", `slot_keep "-1"`, "nobody-of-this-name", "bin_dir",
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not mentioned", want)
		}
	}
	for _, no := range []string{"kineshim_repl", "tiny", "with a space"} {
		if strings.Contains(err.Error(), no) {
			t.Errorf("%q is mentioned in %v", no, err)
		}
	}
}

func TestMain(m *testing.M) {
	if dir := os.Getenv(confinedEnv); dir != "" {
		runConfined(dir)
	}
	Main(m)
}

func TestServer_AccessRules(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	a.StartPrimary(ctx, 1)
	s, socket := TestSecrets, a.Config.SocketDir
	secure, err := a.Dialer.ClientConfig()
	Check(t, "certificates", err)
	for _, c := range []struct {
		host, user, password, database string
		allowed                        bool
	}{
		{socket, postgres.Superuser, s.Superuser, "postgres", true},
		{socket, postgres.Superuser, s.Kine, "postgres", false},
		{socket, postgres.KineRole, s.Kine, postgres.Database, true},
		{socket, postgres.KineRole, s.Kine, "postgres", true},
		{socket, postgres.KineRole, s.Kine, "template1", false},
		{socket, postgres.KineRole, "", postgres.Database, false},
		{socket, postgres.ReplicationRole, s.Replication, postgres.Database, false},
		{"127.0.0.1", postgres.ReplicationRole, s.Replication, "postgres", true},
		{"127.0.0.1", postgres.ReplicationRole, s.Replication, postgres.Database, false},
		{"127.0.0.1", postgres.ReplicationRole, s.Kine, "postgres", false},
		{"127.0.0.1", postgres.Superuser, s.Superuser, "postgres", false},
		{"127.0.0.1", postgres.KineRole, s.Kine, postgres.Database, false},
	} {
		var conn *pgconn.PgConn
		var err error
		if c.host == socket {
			conn, err = pgsession.Connect(ctx, c.host, a.Config.Port, c.user, c.password, c.database, nil)
		} else {
			conn, err = pgsession.ConnectTLS(ctx, secure, c.host, a.Config.Port, c.user, c.password, c.database, nil)
		}
		if err == nil {
			pgsession.CloseSession(conn)
		}
		if (err == nil) != c.allowed {
			t.Errorf("%s to %s over %s: %v, allowed: %v", c.user, c.database, c.host, err, c.allowed)
		}
	}
	fi, err := os.Stat(a.SocketPath())
	Check(t, "socket", err)
	dir, err := os.Stat(socket)
	Check(t, "socket directory", err)
	if fi.Mode().Perm() != 0o700 || dir.Mode().Perm() != 0o700 {
		t.Errorf("socket %v in a directory %v", fi.Mode(), dir.Mode())
	}
}

func TestKineDSN_WorksWithKine(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	a.StartPrimary(ctx, 1)
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	_, backend, err := drivers.New(ctx, &wg, &drivers.Config{
		Endpoint: a.KineDSN(
			a.Config.SocketDir), CompactTimeout: 5 * time.Second, CompactMinRetain: 1000, CompactBatchSize: 1000,
		PollBatchSize: 500, PollInterval: time.Second,
	})
	Check(t, "kine", err)
	Check(t, "kine's start", backend.Start(ctx))
	got := a.Value(ctx, `SELECT pg_get_userbyid(relowner) FROM pg_class WHERE relname = 'kine'`)
	if got != postgres.KineRole {
		t.Errorf("kine's table belongs to %q", got)
	}
	conn, err := pgconn.Connect(ctx, a.KineDSN(a.Config.SocketDir))
	Check(t, "connect", err)
	defer pgsession.CloseSession(conn)
	if got := Value(t, ctx, conn, `SHOW synchronous_commit`); got != "on" {
		t.Errorf("synchronous_commit is %q", got)
	}
	if err := pgsession.Execute(ctx, conn, `SELECT * FROM kineshim.epoch`); pgsession.SQLState(err) != "42501" {
		t.Errorf("kine reads our table: %v", err)
	}
}

// Passwords must not appear on a command line, in an environment, in a log or in a readable file.
func TestServer_DoesNotLeakPasswords(t *testing.T) {
	ctx := Context(t)
	var log LogBuffer
	a, b := Pair(t, ctx, func(c *postgres.Config) {
		c.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})
	seen := watchCommandLines(t)
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	failOver(t, ctx, a, b)
	Check(t, "rewind", a.Rewind(ctx, nil))
	Check(t, "clone", a.Clone(ctx, "", nil))
	Check(t, "start a", a.Start(ctx, nil))
	Check(t, "follow", a.Follow(ctx))
	a.AwaitStreaming(ctx)
	lines := seen()
	for _, program := range []string{"pg_basebackup", "pg_rewind", "walreceiver", "walsender"} {
		if !strings.Contains(lines, program) {
			t.Errorf("no command line of %s was seen: test precondition not met", program)
		}
	}
	logs := log.String() + ReadAll(t, a.Process.LogPath()) + ReadAll(t, b.Process.LogPath())
	for _, secret := range []string{TestSecrets.Superuser, TestSecrets.Replication, TestSecrets.Kine} {
		if strings.Contains(lines, secret) {
			t.Error("a password is on a command line or in an environment")
		}
		if strings.Contains(logs, secret) {
			t.Error("a password is in a log")
		}
	}
	noPasswordIsReadable(t, a.Root)
}

// failOver makes b the primary of epoch 2.
func failOver(t *testing.T, ctx context.Context, a, b *Node) {
	t.Helper()
	Check(t, "stop a", a.StopImmediate(ctx))
	b.MakePrimary(ctx, 2)
	Check(t, "checkpoint",
		b.Process.WithSession(ctx, func(conn *pgconn.PgConn) error { return pgsession.Execute(ctx, conn, `CHECKPOINT`) }))
}

// watchCommandLines collects the command lines and environments of all PostgreSQL programs, until
// the returned function is called, which returns them.
func watchCommandLines(t *testing.T) func() string {
	stop, done := make(chan struct{}), make(chan string)
	go func() {
		seen := make(map[string]bool)
		for last := false; ; { // the last scan starts after the stop, so that what runs then is seen
			entries, _ := os.ReadDir("/proc")
			for _, e := range entries {
				exe, err := os.Readlink(fmt.Sprintf("/proc/%s/exe", e.Name()))
				if err != nil || !slices.Contains(pgexec.Required, filepath.Base(exe)) {
					continue
				}
				for _, f := range []string{"cmdline", "environ"} {
					b, _ := os.ReadFile(fmt.Sprintf("/proc/%s/%s", e.Name(), f))
					seen[string(b)] = true
				}
			}
			if last {
				var all strings.Builder
				for line := range seen {
					all.WriteString(line + "\n")
				}
				done <- all.String()
				return
			}
			select {
			case <-stop:
				last = true
			case <-time.After(5 * time.Millisecond): // all these programs run for longer
			}
		}
	}()
	result := sync.OnceValue(func() string { close(stop); return <-done })
	t.Cleanup(func() { result() })
	return result
}

// noPasswordIsReadable checks that no file that others may read contains a password.
func noPasswordIsReadable(t *testing.T, dir string) {
	t.Helper()
	err := filepath.WalkDir(filepath.Join(dir, "postgres"), func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		fi, err := e.Info()
		if err == nil && fi.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, fi.Mode())
		}
		return err
	})
	Check(t, "walk", err)
}

// If PostgreSQL listened on the network, anyone could block it by opening connections and staying
// silent.
func TestServer_DoesNotListenOnTCP(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1,
		func(c *postgres.Config) { c.Settings = map[string]string{"work_mem": "8MB"} }).WithData(ctx)
	a.StartPrimary(ctx, 1)
	if got := a.Value(ctx, `SELECT setting FROM pg_settings WHERE name = 'listen_addresses'`); got != "" {
		t.Errorf("it listens at %q", got)
	}
}
