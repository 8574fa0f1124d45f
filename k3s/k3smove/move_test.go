package k3smove

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
	"kineshim/proto"
	"kineshim/testkit/k3stest"
)

// machine has real files and a real kineshim. It stands in for systemd, k3s and the import, so that
// a test can stop the command at each of its steps. The site lab runs the real ones.
type machine struct {
	etcdserverpb.KVClient
	t       *testing.T
	root    string
	oldKeys map[string][]byte
	running bool
	// The call number failAt returns an error or, with crash, doesn't return.
	calls, failAt int
	crash         bool

	databases    []*proto.DatabaseInfo
	databasesErr error
	// out has the output of the last command.
	out strings.Builder
}

var errInjected = errors.New("injected")

const (
	server  = k3stest.ServerDir
	uid     = "the cluster"
	oldUnit = "[Service]\nExecStart=/usr/local/bin/k3s server --token old --disable traefik\n"
)

func newMachine(t *testing.T, kv etcdserverpb.KVClient) *machine {
	m := &machine{KVClient: kv, t: t, root: t.TempDir(), running: true}
	key, sealed := k3stest.Bootstrap(t, "old",
		map[string]string{"ServerCA": "ca", "PasswdFile": k3stest.Passwords("old", "old")})
	m.oldKeys = map[string][]byte{key: sealed,
		"/registry/namespaces/kube-system": k3stest.Object(k3stest.Field(5, []byte(uid)))}
	k3stest.Store(t, kv, nil)
	k3stest.WriteFiles(t, m.root, map[string]string{
		"etc/systemd/system/k3s.service": oldUnit, "var/lib/kineshim/lock": "",
		server + "tls/server-ca.crt": "ca", server + "token": "K10a::server:old\n",
		server + "db/state.db": "old data", server + "db/state.db-wal": "newer data",
	})
	return m
}

func (m *machine) inspect() k3sconfig.Server {
	k, err := k3sconfig.Inspect(m.root)
	k3stest.Must(m.t, err)
	return k
}

// run returns errInjected after a crash.
func (m *machine) run(o Options, command func(*Host, context.Context) error) (err error) {
	cfg, err := config.ParseNode("test",
		[]byte("node: node1\ndata_dir: /var/lib/kineshim\n"+config.RefusePlainText))
	k3stest.Must(m.t, err)
	cfg.DataDir = filepath.Join(m.root, cfg.DataDir)
	cfg.Members = map[string]config.Member{"node1": {Peer: "192.168.1.10:2383"}}
	defer func() {
		if r := recover(); r == errInjected {
			err = errInjected
		} else if r != nil {
			panic(r)
		}
	}()
	m.calls = 0
	m.out.Reset()
	return command(&Host{Options: o, Config: cfg, K3s: m.inspect(), Datastore: m, Out: &m.out,
		Confirm:   func(_ context.Context, phrase string) error { return errors.New("asked for " + phrase) },
		systemctl: m.systemctl, askAPI: m.askAPI}, m.t.Context())
}

func (m *machine) step() error {
	if m.calls++; m.calls != m.failAt {
		return nil
	}
	if m.crash {
		panic(errInjected)
	}
	return errInjected
}

func (m *machine) systemctl(_ context.Context, args ...string) (string, error) {
	if err := m.step(); err != nil {
		return "", err
	}
	switch command := strings.Join(args, " "); {
	case strings.Contains(command, "LoadState"):
		return "loaded", nil
	case strings.Contains(command, "ActiveState") && !m.running:
		return "inactive", nil
	case args[0] == "stop":
		m.running = false
	case args[0] == "start":
		m.boot()
	}
	return "", nil
}

// boot starts k3s unless it is held, and requires that it finds the data.
func (m *machine) boot() {
	if m.running = !exists(filepath.Join(m.root, holdFile)); !m.running {
		return
	}
	k, files := m.inspect(), m.files()
	onSQLite := k.Endpoint == "" && (files[server+"db/state.db"] == "exported" ||
		files[server+"db/state.db"] == "old data" && files[server+"db/state.db-wal"] == "newer data")
	if !onSQLite && !(k.UsesKineshim() && len(k3stest.Keys(m.t, m)) > 0) || k.EffectiveTokens().Server != "old" {
		m.t.Errorf("k3s starts without its data or its token: %v", files)
	}
}

func (m *machine) askAPI(context.Context) (apiAnswer, error) {
	if err := m.step(); err != nil || !m.running {
		return apiAnswer{}, errors.Join(err, errors.New("connection refused"))
	}
	return apiAnswer{uid, math.MaxInt64}, nil
}

func (m *machine) Preview(context.Context, string) (*k3sdata.Cluster, error) {
	c := &k3sdata.Cluster{}
	for key, value := range m.oldKeys {
		c.Add(key, value, 1)
	}
	return c, m.step()
}

func (m *machine) BecomePrimary(context.Context) error { return m.step() }
func (m *machine) Save(context.Context, string) error  { return m.step() }

func (m *machine) Databases(context.Context) ([]*proto.DatabaseInfo, error) {
	return m.databases, m.databasesErr
}

func (m *machine) Import(context.Context, string) error {
	if m.running {
		m.t.Error("the import runs beside k3s")
	}
	k3stest.Store(m.t, m, m.oldKeys)
	return m.step()
}

func (m *machine) Export(_ context.Context, path string) error {
	return errors.Join(os.WriteFile(path, []byte("exported"), 0o600), m.step())
}

// files returns all of them, except for the backups and kineshim's own.
func (m *machine) files() map[string]string {
	files := map[string]string{}
	k3stest.Must(m.t, fs.WalkDir(os.DirFS(m.root), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || strings.Contains(name, "/kineshim/") {
			return err
		}
		content, err := os.ReadFile(filepath.Join(m.root, name))
		files[name] = string(content)
		return err
	}))
	return files
}

func (m *machine) requireFiles(want map[string]string) {
	m.t.Helper()
	if diff := cmp.Diff(want, m.files()); diff != "" || !m.running {
		m.t.Fatalf("call %d: running = %v, and the files differ: %s", m.failAt, m.running, diff)
	}
}

func (m *machine) requireMigrated() {
	m.t.Helper()
	k, files := m.inspect(), m.files()
	if unfinished, _ := Unfinished(k); unfinished != "" || !k.UsesKineshim() || !m.running ||
		files[server+"db/state.db"] != "" ||
		!strings.HasSuffix(files["etc/systemd/system/k3s.service"], "server --disable traefik\n") {
		m.t.Fatalf("call %d: not migrated: %v", m.failAt, files)
	}
}

func leave(h *Host, ctx context.Context) error { return h.Leave(ctx, false) }

var yes = Options{Yes: true}

// eachStep runs a command on a new machine for each of its steps, with a failure in that step.
func eachStep(t *testing.T, kv etcdserverpb.KVClient, crash bool, prepare func(*machine),
	command func(*Host, context.Context) error, check func(m *machine, before map[string]string)) {
	for n := 1; ; n++ {
		m := newMachine(t, kv)
		prepare(m)
		before := m.files()
		m.failAt, m.crash = n, crash
		err := m.run(yes, command)
		if m.calls < n {
			k3stest.Must(t, err)
			return
		}
		if m.failAt = 0; crash {
			m.boot() // after a power cut
		}
		if err != nil {
			check(m, before)
		}
	}
}

func TestHost_Moves(t *testing.T) {
	kv := k3stest.Datastore(t)
	fresh := func(*machine) {}
	migrated := func(m *machine) { k3stest.Must(m.t, m.run(yes, (*Host).Migrate)) }
	original := newMachine(t, kv).files()

	t.Run("a failed migration goes back, and can be repeated", func(t *testing.T) {
		eachStep(t, kv, false, fresh, (*Host).Migrate, func(m *machine, before map[string]string) {
			m.requireFiles(before)
			migrated(m)
			m.requireMigrated()
		})
	})
	t.Run("a killed migration is resumed", func(t *testing.T) {
		eachStep(t, kv, true, fresh, (*Host).Migrate, func(m *machine, _ map[string]string) {
			migrated(m)
			m.requireMigrated()
		})
	})
	t.Run("a killed undo is resumed", func(t *testing.T) {
		eachStep(t, kv, true, migrated, (*Host).Undo, func(m *machine, _ map[string]string) {
			if err := m.run(yes, (*Host).Undo); err != nil && !strings.Contains(err.Error(), "no migration to undo") {
				t.Fatal(err)
			}
			m.requireFiles(original)
		})
	})
	t.Run("a failed leave goes back", func(t *testing.T) {
		eachStep(t, kv, false, migrated, leave, (*machine).requireFiles)
	})
	t.Run("leave names the databases in its plan and in its result", func(t *testing.T) {
		both := []*proto.DatabaseInfo{{Name: "shop", Configured: true}, {Name: "old"}}
		for _, c := range []struct {
			databases []*proto.DatabaseInfo
			err       error
			text      string
			want      int
		}{
			{both, nil, "\n  sudo shimctl database export shop shop.dump\n" +
				"  sudo shimctl database create old && sudo shimctl database export old old.dump\n", 2},
			{nil, errInjected, "if any, stay in kineshim, and A PURGE DELETES THEM", 2},
			{nil, nil, "PURGE", 0},
		} {
			m := newMachine(t, kv)
			migrated(m)
			m.databases, m.databasesErr = c.databases, c.err

			k3stest.Must(t, m.run(yes, leave))
			if got := strings.Count(m.out.String(), c.text); got != c.want {
				t.Errorf("leave printed %q %d times, want %d:\n%s", c.text, got, c.want, &m.out)
			}
		}
	})
	t.Run("a rehearsal names leader-elect=false until it is changed", func(t *testing.T) {
		m := newMachine(t, kv)
		const unit = "etc/systemd/system/k3s.service"
		for value, want := range map[string]bool{"false": true, "true": false} {
			arg := " --kube-scheduler-arg leader-elect=" + value + "\n"
			k3stest.WriteFiles(t, m.root, map[string]string{unit: strings.TrimSpace(oldUnit) + arg})
			k3stest.Must(t, m.run(Options{DryRun: true}, (*Host).Migrate))

			out := m.out.String()
			if got := strings.Contains(out, "leader-elect="+value+" in "+filepath.Join(m.root, unit)); got != want {
				t.Errorf("leader-elect=%s is named: %v, want %v, in:\n%s", value, got, want, out)
			}
		}
	})
	t.Run("a rehearsal names the options of embedded etcd", func(t *testing.T) {
		m := newMachine(t, kv)
		k3stest.WriteFiles(t, m.root, map[string]string{k3sconfig.DefaultFile + ".d/a.yaml": "etcd-expose-metrics: true"})
		k3stest.Must(t, m.run(Options{DryRun: true}, (*Host).Migrate))

		if out, want := m.out.String(), "k3s ignores etcd-expose-metrics"; !strings.Contains(out, want) {
			t.Errorf("migrate printed:\n%s\nwant %q", out, want)
		}
	})
	t.Run("refusals change nothing", func(t *testing.T) {
		m := newMachine(t, kv)
		refused := func(o Options, command func(*Host, context.Context) error, want string) {
			t.Helper()
			before := m.files()
			if err := m.run(o, command); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
			m.requireFiles(before)
		}
		refused(Options{}, (*Host).Migrate, "asked for migrate")
		refused(yes, (*Host).Undo, "no migration to undo")
		refused(yes, leave, "doesn't use kineshim")
		refused(yes, (*Host).Repair, "doesn't use kineshim")
		refused(Options{Yes: true, Token: "wrong"}, (*Host).Migrate, "the one in --token-file")
		k3stest.Store(t, kv, map[string][]byte{"/other": nil})
		refused(yes, (*Host).Migrate, "add --replace")
		refused(Options{Replace: true}, (*Host).Migrate, "asked for "+ReplacePhrase)
		k3stest.Must(t, m.run(Options{DryRun: true, Replace: true}, (*Host).Migrate))
		if m.requireFiles(original); exists(filepath.Join(m.root, server, backupsDir)) {
			t.Error("there is a backup directory")
		}
		k3stest.Must(t, m.run(Options{Yes: true, Replace: true}, (*Host).Migrate))
		j, err := lastJournal(m.inspect())
		k3stest.Must(t, errors.Join(err, os.RemoveAll(filepath.Join(j.dir, dbDir))))
		refused(yes, (*Host).Undo, "the backup is incomplete")
	})
}
