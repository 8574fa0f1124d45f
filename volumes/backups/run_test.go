package backups

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"k8s.io/client-go/rest"

	"kineshim/backup/envelope"
	"kineshim/backup/store"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sdata"
	"kineshim/kineshim/native"
	"kineshim/testkit/enginehost"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/testenv"
	"kineshim/volumes"
	"kineshim/volumes/restic"
	"kineshim/workloads/kube"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rig has a real datastore and restic. Its API server lists a claim for each name.
type rig struct {
	Server
	t        *testing.T
	settings Settings
	names    []string
	down     atomic.Bool
	// pods are JSON objects, and annotations are the JSON fields that each claim has.
	pods        []string
	annotations string
}

func newRig(t *testing.T, names ...string) *rig {
	testenv.Long(t, "backup-test")
	testenv.RootWith(t, testenv.SysAdmin)
	testenv.Program(t, "restic")
	pgtest.Require(t)
	r := &rig{t: t, names: names}
	host, err := enginehost.Start(enginehost.Options{Engine: native.Factory(native.Config{})})
	check(t, err)
	conn, err := grpc.NewClient(host.Address(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(t, err)
	t.Cleanup(func() { check(t, errors.Join(conn.Close(), host.Close())) })
	r.KV = etcdserverpb.NewKVClient(conn)
	api := httptest.NewServer(r)
	t.Cleanup(api.Close)
	r.Kube, err = kube.New(&rest.Config{Host: api.URL})
	check(t, err)
	r.Host = volumes.Host{Server: "node1", StateDir: t.TempDir(), Allowed: []string{t.TempDir()}}
	r.settings.Cluster = "c1"
	r.settings.Destination.To = t.TempDir()
	r.settings.Backup = config.Backup{To: r.settings.Destination.To}.WithDefaults()
	_, r.settings.Key, err = envelope.Generate()
	check(t, err)
	check(t, os.WriteFile(filepath.Join(r.settings.Destination.To, store.Marker), []byte("{}"), 0o600))
	r.Settings = func(context.Context) (Settings, error) {
		if r.down.Load() {
			return Settings{}, errors.New("the daemon is down")
		}
		return r.settings, nil
	}
	for _, name := range names {
		r.fill(name)
	}
	check(t, volumes.SetEnabled(t.Context(), r.KV, true))
	return r
}

func (r *rig) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	var items []string
	if filepath.Base(q.URL.Path) == kube.Pods.Plural {
		items = r.pods
	}
	for _, name := range r.names {
		switch filepath.Base(q.URL.Path) {
		case volumes.Claims.Plural:
			items = append(items, fmt.Sprintf(`{"metadata": {"namespace": "shop", "name": %q, "uid": %[1]q,
				"annotations": {%[2]s}}, "spec": {"volumeName": %[1]q}}`, name, r.annotations))
		case volumes.PersistentVolumes.Plural:
			items = append(items, fmt.Sprintf(`{"metadata": {"name": %q}, "spec": {"claimRef": {"uid": %[1]q},
				"local": {"path": %q}, "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchFields":
				[{"key": "metadata.name", "operator": "In", "values": ["node1"]}]}]}}}}`, name, r.path(name)))
		}
	}
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"items": [%s]}`, strings.Join(items, ","))
}

func claim(name string) volumes.Claim { return volumes.Claim{Namespace: "shop", Name: name, UID: name} }

func (r *rig) path(name string) string { return filepath.Join(r.Host.Allowed[0], name) }

func (r *rig) fill(name string) {
	check(r.t, os.MkdirAll(r.path(name), 0o700))
	check(r.t, os.WriteFile(r.path(name+"/file"), []byte(name), 0o600))
}

func (r *rig) state() State {
	st, err := r.Observe(r.t.Context())
	check(r.t, err)
	return st
}

func (r *rig) published(name string) *volumes.Backup {
	c, err := volumes.LoadCatalog(r.t.Context(), r.KV)
	check(r.t, err)
	return c[name].Last
}

func (r *rig) run() {
	r.Run(r.t.Context(), func([]health.Condition) {}, func(err error) { r.t.Error(err) })
}

func (r *rig) backUp(name string) error {
	results, err := r.BackUp(r.t.Context(), Request{Volumes: []volumes.Volume{{Claim: claim(name)}}})
	if err != nil {
		return err
	}
	return results[0].Err
}

func (r *rig) requireFailing(after time.Duration, want ...health.Code) {
	r.t.Helper()
	st := r.state()
	st.Now = st.Now.Add(after)
	for _, c := range r.Conditions(r.t.Context(), st) {
		if c.Fails() != slices.Contains(want, c.Code) {
			r.t.Fatalf("got %+v, want only %v to fail", c, want)
		}
	}
}

func TestServer_BacksUpOnlyTheRealDirectory(t *testing.T) {
	r := newRig(t, "data", "unused")
	check(t, os.Remove(r.path("unused/file")))
	r.run()
	r.requireFailing(0)
	r.requireFailing(4*time.Hour, healthcode.VolumeBackupOld)
	r.requireFailing(100*time.Hour, healthcode.VolumeBackupOld, healthcode.VolumeCheckFailed)
	first := *r.published("data")
	rollBack := func() { check(t, k3sdata.Set(t.Context(), r.KV, volumes.CatalogPrefix+"data", nil)) }
	rollBack()
	r.run()
	if got := r.published("data"); got == nil || *got != first || r.published("unused") != nil {
		t.Fatalf("after a restore of the datastore: got %+v, want %+v again", got, first)
	}
	check(t, os.Remove(r.path("data/file")))
	if err := r.backUp("data"); !errors.Is(err, volumes.ErrUnused) || *r.published("data") != first {
		t.Fatalf("emptied: got %v and %+v", err, r.published("data"))
	}
	r.requireFailing(0)
	for i, fault := range []func(){
		func() { // the timer notices, although no backup is due
			check(t, os.Remove(r.path("data")))
			r.Run(t.Context(), func([]health.Condition) {}, func(error) {})
			r.requireFailing(0, healthcode.VolumeBackupFailed)
		},
		func() { r.fill("data") },
		func() { // only the repository knows
			rollBack()
			r.Host.StateDir = t.TempDir()
		},
	} {
		fault()
		err := r.backUp("data")
		if err == nil || !strings.Contains(err.Error(), "release") || *r.published("data") != first {
			t.Fatalf("fault %d: got %v and %+v", i, err, r.published("data"))
		}
		r.requireFailing(0, healthcode.VolumeBackupFailed)
	}
	check(t, r.Host.Adopt(t.Context(), r.KV, r.state().Known, claim("data"), r.path("data"),
		volumes.Origin{Operation: volumes.Release}))
	r.run()
	r.requireFailing(0)
	if volumes.Compare(*r.published("data"), first) <= 0 {
		t.Error("no backup followed the release")
	}
	t.Setenv("PATH", "")
	r.requireFailing(0, healthcode.VolumeBackupFailed)
}

func TestServer_PrunesOnlyAnIntactRepository(t *testing.T) {
	r := newRig(t, "data", "deleted")
	r.settings.Primary = true
	check(t, r.backUp("data"))
	packs, err := filepath.Glob(r.settings.Destination.To + "/volumes/c1/data/*/*")
	check(t, err)
	check(t, r.backUp("deleted"))
	r.names = r.names[:1]
	u := r.state().upkeep
	u.Began = u.Began.Add(-time.Hour)
	u.AbsentNights = map[string]int{"deleted": 56, "data": 56}
	check(t, r.saveUpkeep(t.Context(), u))
	aside := t.TempDir() + "/file"
	snapshot := r.settings.Destination.To + "/volumes/c1/snapshots/" + r.published("data").ID
	for _, lost := range []string{packs[0], snapshot} {
		check(t, os.Rename(lost, aside))
		if err := r.Maintain(t.Context(), true); err == nil || r.published("deleted") == nil {
			t.Fatalf("pruned without %s: %v", lost, err)
		}
		r.requireFailing(0, healthcode.VolumeCheckFailed)
		check(t, os.Rename(aside, lost))
	}
	u = r.state().upkeep
	u.Attempted = u.Attempted.Add(-retryCheck)
	check(t, r.saveUpkeep(t.Context(), u))
	r.run()
	r.requireFailing(0)
	repo, err := restic.Open(t.Context(), r.settings.Options)
	check(t, err)
	defer repo.Close()
	left, err := List(t.Context(), repo)
	if err != nil || len(left) != 1 || left[0] != *r.published("data") || r.published("deleted") != nil {
		t.Errorf("left: %+v, %v", left, err)
	}
	if r.state().upkeepIsDue() {
		t.Error("the nightly work is due again")
	}
}

func TestServer_LongUploadDelaysNothingAndOutlastsTheDaemon(t *testing.T) {
	r := newRig(t, "huge", "small")
	check(t, os.Truncate(r.path("huge/file"), queueLimits[0]+1))
	bin := t.TempDir()
	script := fmt.Sprintf(
		"#!/bin/sh\ncase $PWD in */huge) echo $$ >>%s/started; exec sleep 200;; esac\nexec %s \"$@\"\n",
		bin, testenv.Program(t, "restic"))
	check(t, os.WriteFile(bin+"/restic", []byte(script), 0o700))
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	var status atomic.Value
	var ended atomic.Bool
	go func() {
		r.Run(t.Context(), func(all []health.Condition) { status.Store(all[0].Status) }, func(err error) { t.Error(err) })
		ended.Store(true)
	}()
	uploading := func() bool {
		pid, err := os.ReadFile(bin + "/started")
		_, gone := os.Stat("/proc/" + strings.TrimSpace(string(pid)) + "/exe")
		return err == nil && gone == nil
	}
	testenv.Until(t, "the small volume has overtaken", func() bool { return uploading() && r.published("small") != nil })
	for _, want := range []health.Status{health.Unknown, health.OK} {
		r.down.Store(want == health.Unknown)
		testenv.Until(t, "the report is "+string(want), func() bool { return status.Load() == want })
	}
	if !uploading() {
		t.Error("the upload was interrupted")
	}
	check(t, volumes.SetEnabled(t.Context(), r.KV, false))
	testenv.Until(t, "turning it off has stopped the upload", func() bool { return ended.Load() && !uploading() })
}
