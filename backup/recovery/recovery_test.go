package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/envelope"
	"kineshim/backup/store/dirstore"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/kineshim/snapshot"
	pb "kineshim/proto"
)

const oldConfig = `{"sections": {
	"alarms": "alarms: {ca_file: /old/ca}",
	"applications": "applications:\n  port: 5432\n  requests: {namespaces: [web]}\n` +
	`  databases: [{name: shop, namespace: web, password_file: /old/password}]",
	"backup": "backup: {to: 's3://old/x', credentials_file: /old/s3, keep: {days: 3}}"},
	"files": {"/old/password": "c2VjcmV0", "/old/ca": "eA=="}}`

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// readBackup reads a backup with one key, and two dumps of which the newer one is damaged.
func readBackup(t *testing.T) *Source {
	dir, ctx := t.TempDir(), t.Context()
	_, key, err := envelope.Generate()
	must(t, err)
	a := &archive.Archive{Store: dirstore.New(dir), Key: key, TempDir: t.TempDir()}
	must(t, a.PutMarker(ctx))
	at := time.Date(2026, 12, 26, 0, 0, 0, 0, time.UTC)
	put := func(e catalog.Entry, write func(io.Writer) error) string {
		at = at.Add(time.Second)
		e.History, e.Time = catalog.HistoryOf("ab", 1), at
		e, err := a.Put(ctx, e, "", write)
		must(t, err)
		return filepath.Join(dir, e.Name())
	}
	text := func(s string) func(io.Writer) error {
		return func(w io.Writer) error { _, err := io.WriteString(w, s); return err }
	}
	keys := snapshot.Content{Header: snapshot.Header{Revision: 7, Compacted: -1, Keys: 1, Taken: at},
		Rows: func(_ context.Context, yield func(snapshot.Row) error) error {
			return yield(snapshot.Row{Key: "k", Create: 7, Mod: 7, Version: 1})
		}}
	put(catalog.Entry{Kind: catalog.Snapshot, Through: 7}, func(w io.Writer) error { return keys.Write(ctx, w) })
	put(catalog.Entry{Kind: catalog.Config}, text(oldConfig))
	put(catalog.Entry{Kind: catalog.Database, Database: "shop"}, text("older"))
	must(t, os.Truncate(put(catalog.Entry{Kind: catalog.Database, Database: "shop"}, text("newer")), 100))
	src, err := Read(ctx, a, config.Backup{To: dir}, catalog.Moment{}, func(string) {})
	must(t, err)
	t.Cleanup(src.Close)
	return src
}

// fakeCluster records its effects. The one named by crashAfter takes effect, and then kills the worker.
type fakeCluster struct {
	dir                string
	standby            bool
	keys, revision     int64
	cfg                config.Node
	files              []string
	databaseID, tables string
	effects, skipped   []string
	held               bool
	source             *Source
	refuse, crashAfter string
}

func newCluster(t *testing.T, change ...func(*Source)) *fakeCluster {
	c := &fakeCluster{dir: t.TempDir(), databaseID: "1", source: readBackup(t)}
	for _, f := range change {
		f(c.source)
	}
	must(t, c.source.Stage(t.Context(), c.dir, "new"))
	return c
}

var errCrash = errors.New("crash")

func (c *fakeCluster) effect(name string, apply func()) error {
	if name == c.refuse {
		return errors.New("refused")
	}
	apply()
	if c.effects = append(c.effects, name); name == c.crashAfter {
		panic(errCrash)
	}
	return nil
}

func (c *fakeCluster) Inspect(context.Context, string) (string, bool, error) {
	if len(c.cfg.Applications.Databases) == 0 {
		return "", false, errors.New("not configured")
	}
	return c.databaseID, c.tables != "", nil
}

func (c *fakeCluster) CheckPackages(context.Context, string) error { return nil }

func (c *fakeCluster) HoldBackups(_ context.Context, _ string, hold bool) error {
	c.held = hold
	return nil
}

func (c *fakeCluster) Restore(_ context.Context, r *pb.RestoreDatabaseRequest,
	from io.Reader) (*pb.RestoreDatabaseResponse, error) {
	dump, err := io.ReadAll(from)
	return &pb.RestoreDatabaseResponse{Skipped: c.skipped},
		errors.Join(err, c.effect(r.Name, func() { c.databaseID, c.tables = c.databaseID+"1", string(dump) }))
}

func (c *fakeCluster) worker() *Worker {
	return &Worker{
		Node: "node1", Cluster: "new", DataDir: c.dir, Log: slog.New(slog.DiscardHandler), Databases: c,
		Primary: func() bool { return !c.standby }, Settings: func() config.Node { return c.cfg },
		History: func() (catalog.History, bool) { return catalog.HistoryOf("cd", 2), true },
		Count:   func(context.Context) (int64, int64, error) { return c.keys, c.revision, nil },
		RestoreKeys: func(_ context.Context, r io.Reader) error {
			h, err := snapshot.Verify(r)
			return errors.Join(err, c.effect("keys", func() { c.keys, c.revision = h.Keys, snapshot.FirstClockRevision }))
		},
		Change: func(_ context.Context, change settings.Change) error {
			s, err := config.ParseSections("change", change.YAML)
			for _, content := range change.Files {
				c.files = append(c.files, string(content))
			}
			return errors.Join(err, c.effect(s.Names[0], func() { c.cfg = s.Override(c.cfg) }))
		},
	}
}

// run runs a new worker until it is done, has crashed or is stuck, and returns its warnings.
func (c *fakeCluster) run(t *testing.T) (warnings string) {
	synctest.Test(t, func(t *testing.T) {
		w := c.worker()
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second+time.Millisecond)
		defer cancel()
		defer func() {
			if r := recover(); r != nil && r != errCrash {
				panic(r)
			}
		}()
		w.Run(ctx)
		if c := w.Condition(); c.Fails() {
			warnings = fmt.Sprintf("%+v", c.Params)
		}
	})
	return warnings
}

var allEffects = []string{"keys", "alarms", "applications", "shop", "backup"}

func TestWorker_ResumesAfterEachStep(t *testing.T) {
	for _, step := range append(allEffects, "none") {
		c := newCluster(t)
		c.crashAfter = step
		c.run(t)
		if w := c.run(t); w != "" || !slices.Equal(c.effects, allEffects) || stageIn(c.dir).has("") {
			t.Errorf("crash after %s: effects %v, warnings %q", step, c.effects, w)
		}
		if a := c.cfg.Applications; !a.Requests.Allows("web") || a.Databases[0].Namespace != "web" {
			t.Errorf("the applications are %+v, want the old permission and owner", a)
		}
		if b := c.cfg.Backup; c.tables != "older" || b.Keep.Days != 3 || !filepath.IsAbs(b.To) ||
			b.CredentialsFile != "" || c.cfg.BackupKeyFile == "" || !slices.Contains(c.files, "secret") {
			t.Errorf("crash after %s: tables %q, backup %+v", step, c.tables, b)
		}
	}
}

func TestWorker_Obstacles(t *testing.T) {
	for _, tc := range []struct {
		name, effects, warning string
		prepare                func(*fakeCluster)
	}{
		{"standby", "", "AwaitsPromotion:true", func(c *fakeCluster) { c.standby = true }},
		{"other keys", "", "shimctl backup restore --from", func(c *fakeCluster) { c.keys, c.revision = 9, 10 }},
		{"keys fail", "", "don't start k3s", func(c *fakeCluster) { c.refuse = "keys" }},
		{"forced promotion", "keys alarms applications shop backup", "", func(c *fakeCluster) { c.revision = 1 << 37 }},
		{"unfit section", "keys applications shop backup", "alarms.yaml", func(c *fakeCluster) { c.refuse = "alarms" }},
		{"database fails", "keys alarms applications backup", "--database shop", func(c *fakeCluster) { c.refuse = "shop" }},
		{"used database", "keys alarms applications backup", "in use", func(c *fakeCluster) { c.tables = "new" }},
		{"partial restore", "keys alarms applications shop backup", "lacks: INDEX i", func(c *fakeCluster) {
			c.skipped = []string{"INDEX i"}
		}},
		{"operator's backup", "keys alarms applications shop", "", func(c *fakeCluster) { c.cfg.BackupKeyFile = "/own" }},
	} {
		c := newCluster(t)
		tc.prepare(c)
		w := c.run(t)
		if strings.Join(c.effects, " ") != tc.effects || !strings.Contains(w, tc.warning) || (w == "") != (tc.warning == "") {
			t.Errorf("%s: effects %v, warnings %q", tc.name, c.effects, w)
		}
		if got, want := Restoring(c.dir), tc.effects == ""; got != want {
			t.Errorf("%s: Restoring is %t", tc.name, got)
		}
	}
}

func TestWorker_ReportsNothingWhileKeysAreLoaded(t *testing.T) {
	c := newCluster(t)
	synctest.Test(t, func(t *testing.T) {
		w, loaded := c.worker(), time.Now().Add(5*time.Second)
		w.History = func() (catalog.History, bool) { return catalog.HistoryOf("cd", 2), time.Now().After(loaded) }
		if done, problems := w.pass(t.Context()); !done {
			t.Errorf("problems: %q", problems)
		}
	})
}

// origins returns those in the destination.
func (c *fakeCluster) origins(t *testing.T) catalog.Catalog {
	all, err := (&archive.Archive{Store: dirstore.New(c.source.from)}).List(t.Context())
	must(t, err)
	return all.Of(catalog.Origin)
}

func TestWorker_RecordsOriginAndHoldsBackAFailedDatabase(t *testing.T) {
	c := newCluster(t)
	c.refuse = "shop"
	c.run(t)
	// The newest dump is damaged, so the recovery has left data behind.
	if o := c.origins(t); len(o) != 1 || o[0].Parent() != catalog.HistoryOf("ab", 1) || o[0].After != 7 ||
		o[0].Cause() != catalog.Rollback || !c.held {
		t.Fatalf("the origins are %v, and held is %v", o, c.held)
	}
	must(t, os.Remove(stageIn(c.dir).path("shop"+dumpSuffix)))
	if w := c.run(t); w != "" || c.held {
		t.Errorf("after the operator has given it up: %q, and held is %v", w, c.held)
	}
}

func TestWorker_RehearsalReachesNothingOutside(t *testing.T) {
	c := newCluster(t, (*Source).Rehearse)
	if !Restoring(c.dir) {
		t.Error("k3s wouldn't wait for the restore")
	}
	if w := c.run(t); w != "" || strings.Join(c.effects, " ") != "keys applications shop" || len(c.origins(t)) > 0 {
		t.Errorf("effects %v, origins %v, warnings %q", c.effects, c.origins(t), w)
	}
}

func TestWorker_DiscardsUnusableStage(t *testing.T) {
	for name, spoil := range map[string]func(plan string) error{
		"incomplete":      os.Remove,
		"another cluster": func(plan string) error { return os.WriteFile(plan, []byte(`{"cluster": "other"}`), 0o600) },
	} {
		c := newCluster(t)
		must(t, spoil(stageIn(c.dir).path(planFile)))
		if c.run(t); len(c.effects) > 0 || stageIn(c.dir).has("") {
			t.Errorf("%s: effects %v", name, c.effects)
		}
	}
}

func TestSource_CheckSpace(t *testing.T) {
	src, dir := readBackup(t), filepath.Join(t.TempDir(), "not/yet")
	must(t, src.CheckSpace(dir))
	if src.dumps[0].size = 1 << 55; src.CheckSpace(dir) == nil {
		t.Error("a dump of 32 PB fits")
	}
}
