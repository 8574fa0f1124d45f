package restic

import (
	"encoding/json"
	"io/fs"
	"kineshim/backup/destination"
	"kineshim/backup/store/storetest"
	"kineshim/integration/harness/backupservers"
	settings "kineshim/internal/config"
	"kineshim/testkit/testenv"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// followManual runs the manual's commands, with plain restic.
func (f *fixture) followManual(s Snapshot, repository string, env ...string) {
	testenv.Program(f.t, "python3")
	page, err := os.ReadFile("../../docs/reference/backup-format.md")
	check(f.t, err)
	_, script, _ := strings.Cut(string(page), "```sh\n")
	script, _, _ = strings.Cut(script, "```")
	cmd := exec.Command("sh", "-ec", strings.NewReplacer("REPOSITORY", repository, "SNAPSHOT", s.ID[:8]).Replace(script))
	cmd.Dir = f.t.TempDir()
	cmd.Env = append(env, "HOME="+cmd.Dir, "PATH="+os.Getenv("PATH"))
	check(f.t, os.WriteFile(cmd.Dir+"/recovery-key", []byte("# a note\n"+f.recoveryKey+"\r\n"), 0o600))
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), s.Tags[0]) {
		f.t.Fatalf("%v: %s", err, out)
	}
	wantTree(f.t, cmd.Dir+"/files/-volume", describe(f.t, f.source.Dir))
}

func TestRepository_RestoresWithAndWithoutKineshim(t *testing.T) {
	testenv.Slow(t, "runs restic")
	dir := t.TempDir()
	f := newFixture(t, destination.Options{To: dir})
	s := f.backup()
	f.wantFiles(locks, 0)
	f.wantRestored(s)
	f.followManual(s, dir+"/volumes/"+cluster)
}

// lifeCycle uses every operation, and returns the remaining snapshot.
func (f *fixture) lifeCycle() Snapshot {
	t := f.t
	f.fill("large", 20<<20)
	first := f.backup()
	f.fill("large", 10)
	f.source.Time = time.Date(2020, 1, 2, 3, 4, 5, 6, time.FixedZone("", 3600))
	second := f.backup()
	check(t, f.Forget(t.Context(), []string{first.ID}))
	check(t, f.Prune(t.Context()))
	check(t, f.Check(t.Context(), 1, 1))
	if all, err := f.Snapshots(t.Context()); err != nil || !reflect.DeepEqual(all, []Snapshot{second}) {
		t.Fatalf("got %v (%v), want %v", all, err, second)
	}
	packs, err := f.list(t.Context(), data)
	if err != nil || slices.ContainsFunc(packs, func(e entry) bool { return e.Size > 2<<20 }) {
		t.Errorf("the prune has left %v (%v)", packs, err)
	}
	f.wantFiles(locks, 0)
	f.wantRestored(second)
	storetest.WantList(t, f.store, nil)
	return second
}

func serverFixture(t *testing.T, c settings.Backup) *fixture {
	o, err := destination.Read(c)
	check(t, err)
	return newFixture(t, o)
}

func TestRepository_Rclone(t *testing.T) { serverFixture(t, backupservers.StartRclone(t)).lifeCycle() }

func TestRepository_SeaweedFSWithObjectLock(t *testing.T) {
	c := backupservers.StartSeaweedFS(t)
	c.To = "s3://" + backupservers.LockedBucket + "/x"
	f := serverFixture(t, c)
	s := f.lifeCycle()
	secrets := strings.Fields(string(f.options.Destination.Credentials))
	f.followManual(s, "s3:"+c.Endpoint+"/"+backupservers.LockedBucket+"/x/volumes/"+cluster,
		"AWS_ACCESS_KEY_ID="+secrets[0], "AWS_SECRET_ACCESS_KEY="+secrets[1])

	check(t, f.remove(t.Context(), config, ""))
	check(t, f.remove(t.Context(), snapshots, s.ID))
	f.options.Destination.Versions = true
	f.wantRestored(s)
	storetest.WantList(t, open(t, f.options).store, nil)
}

func TestRepository_OpenSSH(t *testing.T) {
	f := serverFixture(t, backupservers.StartOpenSSH(t))
	s := f.lifeCycle()
	f.options.Destination.HostKey = "SHA256:" + strings.Repeat("A", 43)
	f.Repository = open(t, f.options)
	storetest.WantError(t, f.attempt(), "host key differs")
	storetest.WantError(t, f.Restore(t.Context(), s.ID, t.TempDir(), nil), "host key differs")
}

func TestRepository_DirectoryAsTheDaemonsUser(t *testing.T) {
	testenv.Root(t)
	dir := t.TempDir()
	f := longFixture(t, dir)
	check(t, os.Chmod(filepath.Dir(dir), 0o755))
	f.options.DataDir = t.TempDir()
	check(t, os.Chown(f.options.DataDir, nobody, nobody))
	f.Repository = open(t, f.options)
	wantIs(t, f.attempt(), fs.ErrPermission)
	check(t, os.Chown(dir, nobody, nobody))
	f.lifeCycle()
}

func TestRepository_AncestorIsOnlyRead(t *testing.T) {
	dir := t.TempDir()
	f := longFixture(t, dir)
	s := f.backup()
	before := describe(t, dir)
	ctx := t.Context()
	f.options.Cluster = "c2"
	if own, err := f.Snapshots(ctx); err != nil || len(own) > 0 {
		t.Fatalf("a new cluster has %v, %v", own, err)
	}
	if ids, err := f.Clusters(ctx); err != nil || !slices.Equal(ids, []string{cluster}) {
		t.Fatalf("found %v, %v", ids, err)
	}
	f.Repository = f.Of(cluster)
	f.wantRestored(s)
	check(t, f.Check(ctx, 1, 1))
	wantIs(t, f.attempt(), errReadOnly)
	wantIs(t, f.Forget(ctx, []string{s.ID}), errReadOnly)
	wantIs(t, f.Prune(ctx), errReadOnly)
	_, err := f.run(ctx, job{args: []string{"backup", f.source.Dir}})
	wantIs(t, err, errReadOnly)
	wantTree(t, dir, before)
}

func TestInstalled_ChecksTheVersion(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	wantIs(t, Installed(t.Context()), ErrMissing)
	for version, want := range map[string]error{"0.9.6": ErrMissing, "x": ErrMissing, "0.14.0": nil, "1.0.0-dev": nil} {
		check(t, os.WriteFile(dir+"/restic", []byte("#!/bin/sh\necho restic "+version), 0o755))
		wantIs(t, Installed(t.Context()), want)
	}
}

func TestServer_RequiresThePasswordAndARepositoryPath(t *testing.T) {
	s := &server{password: "right"}
	for path, password := range map[string]string{"/config": "wrong", "/keys/../../x": "right", "/data/1": "right"} {
		req := httptest.NewRequest(http.MethodDelete, path, nil)
		req.SetBasicAuth("kineshim", password)
		w := httptest.NewRecorder()
		s.ServeHTTP(w, req)
		if w.Code != http.StatusForbidden {
			t.Errorf("%s: status %d", path, w.Code)
		}
	}
}

func TestBackup_OmitsTheDeviceNumber(t *testing.T) {
	f := longFixture(t, t.TempDir())
	f.backup()
	out, err := f.run(t.Context(), job{args: []string{"snapshots", "--json"}})
	check(t, err)
	var all []struct{ Tree string }
	check(t, json.Unmarshal(out, &all))

	tree, err := f.run(t.Context(), job{args: []string{"cat", "blob", all[0].Tree}})
	check(t, err)
	if omitted := !strings.Contains(string(tree), "device_id"); omitted != f.version.atLeast(version{0, 17, 0}) {
		t.Errorf("restic %v has stored %s, want a device number only before 0.17", f.version, tree)
	}
}
