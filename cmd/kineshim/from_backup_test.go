package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/envelope"
	"kineshim/backup/store/dirstore"
	"kineshim/kineshim/snapshot"
	"kineshim/testkit/pgtest/pgbin"
)

// backupWith returns the flags for a backup without keys, and its recovery key.
func backupWith(t *testing.T, config string) (flags []string, recoveryKey string) {
	dir, ctx := t.TempDir(), t.Context()
	recoveryKey, key, err := envelope.Generate()
	a := &archive.Archive{Store: dirstore.New(dir), Key: key}
	put := func(kind catalog.Kind, write func(io.Writer) error) error {
		e := catalog.Entry{History: catalog.HistoryOf("ab", 1), Kind: kind, Time: time.Now(), Through: 1}
		_, err := a.Put(ctx, e, "", write)
		return err
	}
	empty := snapshot.Content{Header: snapshot.Header{Revision: 1, Compacted: -1},
		Rows: func(context.Context, func(snapshot.Row) error) error { return nil }}
	if err := errors.Join(err, a.PutMarker(ctx),
		put(catalog.Snapshot, func(w io.Writer) error { return empty.Write(ctx, w) }),
		put(catalog.Config, func(w io.Writer) error { _, err := io.WriteString(w, config); return err })); err != nil {
		t.Fatal(err)
	}
	return []string{"--from", dir, "--recovery-key-file", "-"}, recoveryKey
}

func TestInitFrom_StagesOnlyWhatIsVerified(t *testing.T) {
	pgbin.Require(t)
	a, system := newMachine(t, "a"), newK3sSystem(t, nil)
	from, key := backupWith(t, `{"file": "node: old", "k3s": {"token": "old"}}`)
	_, otherKey := backupWith(t, `{}`)
	args := slices.Clip(append(a.flags("init"), from...))
	system.run(t, "", 2, "--at needs --from", a.flags("init", "--at", "1h")...)
	system.run(t, otherKey, 1, "another recovery key", args...)
	system.run(t, key, 0, "restore that backup", append(args, "--dry-run")...)
	system.run(t, key, 0, "Verified the backup", append(args, "--check")...)
	t.Setenv("K3S_TOKEN", "new")
	system.run(t, key, 1, "other tokens", args...)
	expectAbsent(t, a.config, a.dataDir)

	t.Setenv("K3S_TOKEN", "")
	system.run(t, key, 0, a.config+".from-backup", args...)
	if got := system.inspect(t).Configured.Server; got != "old" {
		t.Errorf("k3s's token is %q", got)
	}
	stage := filepath.Join(a.dataDir, "recovery")
	_, err := os.Stat(stage)
	if err := errors.Join(err, os.Remove(filepath.Join(a.dataDir, "founding.json"))); err != nil { // as if interrupted
		t.Fatal(err)
	}
	system.run(t, "", 0, "is being created", a.flags("init")...)
	expectAbsent(t, stage)
}

func TestInitFrom_ExtractsHostFilesAndAppliesNone(t *testing.T) {
	pgbin.Require(t)
	const path = "/etc/rancher/k3s/registries.yaml"
	a, system := newMachine(t, "a"), newK3sSystem(t, nil)
	from, key := backupWith(t, `{"k3s": {"token": "old"}, "hosts": {"old": {
		"files": {"`+path+`": "b2xk", "/../../escaped": ""}, "skipped": {"/etc/large": "too large"}}}}`)
	args := slices.Clip(append(a.flags("init"), from...))
	dir := filepath.Join(filepath.Dir(a.config), "files.from-backup")

	system.run(t, key, 0, "lacks old's /etc/large: too large", append(args, "--dry-run")...)
	system.run(t, key, 0, "not of the other server", append(args, "--check")...)
	expectAbsent(t, dir)

	system.run(t, key, 0, "none is applied:\n  old"+path+"\nBefore", args...)
	if got, err := os.ReadFile(dir + "/old" + path); string(got) != "old" {
		t.Errorf("the extracted file has %q, %v; want old", got, err)
	}
	expectAbsent(t, string(system)+path, dir+"/../escaped")
}
