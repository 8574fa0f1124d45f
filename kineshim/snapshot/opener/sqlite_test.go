package opener

import (
	"bytes"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/kineshim/snapshot"
)

// files are contents by relative path.
type files map[string][]byte

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// write puts the files into a new directory.
func (all files) write(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range all {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func filesIn(dir string) files {
	all := files{}
	for _, e := range must(os.ReadDir(dir)) {
		all[e.Name()] = must(os.ReadFile(filepath.Join(dir, e.Name())))
	}
	return all
}

// runningK3s is a state.db that SQLite has open.
type runningK3s struct {
	*sql.DB
	dir, cluster string
	keys         int
}

// newK3s has 10 keys in state.db, and 20 more only in its WAL.
func newK3s(t *testing.T, cluster string) *runningK3s {
	k := &runningK3s{dir: t.TempDir(), cluster: cluster}
	k.DB = must(sql.Open("sqlite", "file:"+k.dir+"/state.db?_pragma=journal_mode(WAL)&_pragma=synchronous(OFF)"))
	t.Cleanup(func() { _ = k.Close() })
	must(k.Exec(`CREATE TABLE kine (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT, created INTEGER, deleted INTEGER,
		create_revision INTEGER, prev_revision INTEGER, lease INTEGER, value BLOB, old_value BLOB);
		CREATE INDEX kine_name_index ON kine (name); CREATE INDEX kine_name_id_index ON kine (name, id)`))
	k.add(10)
	k.checkpoint("TRUNCATE")
	k.add(20)
	return k
}

func (k *runningK3s) add(keys int) {
	for range keys {
		k.keys++
		must(k.Exec("INSERT INTO kine VALUES (NULL, ?, 1, 0, 0, 0, 0, ?, NULL)",
			fmt.Sprintf("/registry/secrets/%s/%03d", k.cluster, k.keys), bytes.Repeat([]byte("v"), 900)))
	}
}

func (k *runningK3s) checkpoint(mode string) { must(k.Exec("PRAGMA wal_checkpoint(" + mode + ")")) }

func (k *runningK3s) copies() (db, wal, shm []byte) {
	all := filesIn(k.dir)
	return all["state.db"], all["state.db-wal"], all["state.db-shm"]
}

// outcome is the result of opening and reading a source.
type outcome struct {
	*Source
	keys int
	err  error
}

// read opens a source, and reads it if it is SQLite. It checks that no temporary file has a name.
func read(t *testing.T, name string, o Options) (got outcome) {
	t.Helper()
	o.TempDir = t.TempDir()
	got.Source, got.err = Open(t.Context(), name, o)
	if left := filesIn(o.TempDir); len(left) > 0 {
		t.Errorf("%d temporary files", len(left))
	}
	if got.err != nil {
		return got
	}
	t.Cleanup(func() { _ = got.Close() })
	if got.Kind != SQLite {
		return got
	}
	c, closer, err := got.OpenSQLite(t.Context())
	if err == nil {
		err = errors.Join(c.Rows(t.Context(), func(snapshot.Row) error { got.keys++; return nil }), closer.Close())
	}
	got.err = err
	return got
}

// expect checks the number of keys, and that a warning has the text; "": that there is none.
func (got outcome) expect(t *testing.T, keys int, warning string) {
	t.Helper()
	if got.err != nil {
		t.Fatal(got.err)
	}
	all := strings.Join(got.Warnings, "\n")
	if got.keys != keys || !strings.Contains(all, warning) || warning == "" && all != "" {
		t.Errorf("%d keys, want %d; warnings %q, want %q", got.keys, keys, all, warning)
	}
}

func (got outcome) refused(t *testing.T, why string) {
	t.Helper()
	if got.err == nil || !strings.Contains(got.err.Error(), why) {
		t.Errorf("error %v, want %q", got.err, why)
	}
}

func TestOpenSQLite_FindsWALOrWarns(t *testing.T) {
	const header, frame = 32, 24 + 4096
	k := newK3s(t, "a")
	db, wal, shm := k.copies()
	k.add(1)
	_, longer, longerShm := k.copies()
	k.checkpoint("RESTART")
	closedDB, kept, keptShm := k.copies() // newer releases of kine keep the WAL at a clean shutdown
	k.add(1)                              // overwrites the start of the WAL; the rest is stale
	newerDB, restarted, _ := k.copies()
	_, foreign, _ := newK3s(t, "b").copies()
	damaged := bytes.Clone(longer)
	damaged[len(wal)+100] ^= 1
	for name, c := range map[string]struct {
		files   files
		open    string
		keys    int
		warning string
	}{
		"all files":       {files{"s": db, "s-wal": wal, "s-shm": shm}, "s", 30, ""},
		"kept":            {files{"s": closedDB, "s-wal": kept, "s-shm": keptShm}, "s", 31, ""},
		"no shm":          {files{"s": db, "s-wal": wal}, "s", 30, ""},
		"restarted":       {files{"s": newerDB, "s-wal": restarted}, "s", 32, ""},
		"cut when stale":  {files{"s": newerDB, "s-wal": restarted[:len(restarted)-100]}, "s", 32, ""},
		"bak":             {files{"s.db.bak": db, "s.db-wal.bak": wal, "s.db-wal": longer}, "s.db.bak", 30, ""},
		"bak, looked at":  {files{"s.db.bak": db, "s.db-wal.bak": wal, "s.db.bak-wal": nil}, "s.db.bak", 30, ""},
		"dated":           {files{"s.db.2026-01-02": db, "s.db-wal.2026-01-02": wal}, "s.db.2026-01-02", 30, ""},
		"each compressed": {files{"s.db.gz": gzipped(db), "s.db-wal.gz": gzipped(wal)}, "s.db.gz", 30, ""},
		"alone":           {files{"s": db}, "s", 10, "came without its -wal"},
		"only shm":        {files{"s": db, "s-shm": shm}, "s", 10, "frames that were only in the WAL"},
		"one renamed":     {files{"s.bak": db, "s-wal": wal}, "s.bak", 10, "name doesn't match: s-wal"},
		"empty":           {files{"s": db, "s-wal": nil}, "s", 10, "s-wal is empty"},
		"cut in header":   {files{"s": db, "s-wal": wal[:20]}, "s", 10, "s-wal is truncated"},
		"only header":     {files{"s": db, "s-wal": wal[:header]}, "s", 10, "s-wal is truncated"},
		"cut in frame":    {files{"s": db, "s-wal": longer[:len(wal)+100]}, "s", 30, "ends within frame"},
		"cut after frame": {files{"s": db, "s-wal": longer[:len(wal)+frame]}, "s", 30, "within a transaction"},
		"cut at commit":   {files{"s": db, "s-wal": wal, "s-shm": longerShm}, "s", 30, "that the -shm file lists"},
		"damaged":         {files{"s": db, "s-wal": damaged}, "s", 30, "is damaged at frame"},
		"zeros":           {files{"s": db, "s-wal": make([]byte, 9000)}, "s", 10, "no valid header"},
		"older":           {files{"s": newerDB, "s-wal": wal}, "s", 31, "it is older than the database"},
		"foreign":         {files{"s": db, "s-wal": foreign}, "s", 10, "belongs to another database"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := c.files.write(t)
			got := read(t, filepath.Join(dir, c.open), Options{})
			got.expect(t, c.keys, c.warning)
			looksLikeACleanShutdown := name == "alone" || name == "empty"
			if want := c.warning != "" && !looksLikeACleanShutdown; got.BrokenWAL != want {
				t.Errorf("BrokenWAL = %t; want %t", got.BrokenWAL, want)
			}
			if !maps.EqualFunc(filesIn(dir), c.files, bytes.Equal) {
				t.Error("the source was modified")
			}
		})
	}
	mixed := read(t, files{"s": db, "s-wal": restarted}.write(t)+"/s", Options{})
	mixed.refused(t, "the file is damaged")
	if !strings.Contains(strings.Join(mixed.Warnings, ""), "22 revisions can't be found") {
		t.Errorf("a WAL from after a checkpoint: %q", mixed.Warnings)
	}
	two := files{"s.bak": db, "s-wal.bak": wal, "s.bak-wal": longer}.write(t)
	read(t, two+"/s.bak", Options{}).refused(t, "move the wrong one away")
	read(t, two+"/s-wal.bak", Options{}).refused(t, "specify the database")
}

func TestOpenSQLite_LocksDatabaseInUse(t *testing.T) {
	k := newK3s(t, "a")
	s := must(Open(t.Context(), k.dir, Options{}))
	defer s.Close()
	c, closer, err := s.OpenSQLite(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	k.add(1)
	if err := closer.Close(); err != nil || c.Header.Keys != 30 || len(s.Warnings) > 0 {
		t.Errorf("%d keys, %v, %v", c.Header.Keys, s.Warnings, err)
	}
}

func TestOpenSQLite_NoticesChangeOfUnlockedCopy(t *testing.T) {
	db, wal, _ := newK3s(t, "a").copies()
	dir := files{"state.db": db, "state.db-wal": wal}.write(t)
	s := must(Open(t.Context(), dir, Options{}))
	defer s.Close()
	_, closer, err := s.OpenSQLite(t.Context())
	if err := errors.Join(err, os.Truncate(dir+"/state.db-wal", 0)); err != nil {
		t.Fatal(err)
	}
	outcome{err: closer.Close()}.refused(t, "changed while it was being read")
}
