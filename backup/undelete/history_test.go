package undelete_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/backup/archive"
	"kineshim/backup/backuptest"
	"kineshim/backup/catalog"
	"kineshim/backup/changes"
	"kineshim/backup/envelope"
	"kineshim/backup/manifest"
	"kineshim/backup/replay"
	"kineshim/backup/undelete"
	"kineshim/kineshim/snapshot"
	"kineshim/testkit/testenv"
)

const password = "c2VjcmV0LXZhbHVl"

// history is a cluster whose changes go into a real archive.
type history struct {
	*kubernetes
	random  *rand.Rand
	archive *archive.Archive
	data    *backuptest.Data
	now     time.Time
	// pending has the changes after the revision uploaded.
	pending            []byte
	uploaded, revision int64
	// encrypted makes the API server encrypt Secrets.
	encrypted bool
	releases  int
}

func newHistory(t *testing.T, seed uint64) *history {
	_, key, err := envelope.Generate()
	must(t, err)
	h := &history{
		random: rand.New(rand.NewPCG(seed, 0)), data: backuptest.NewData(1, 1), uploaded: 1, revision: 1,
		archive: &archive.Archive{Store: new(backuptest.Store), Key: key, TempDir: t.TempDir()},
		now:     time.Now().Add(-100 * 24 * time.Hour).Truncate(time.Second),
	}
	h.kubernetes = &kubernetes{
		t: t, objects: map[string]*object{}, storage: t.TempDir(), stored: h.record, effect: func() {},
	}
	h.snapshot()
	h.add("Node", "node1", `"status": {"conditions": [{"type": "Ready", "status": "True"}]}`)
	return h
}

func (h *history) record(key string, value []byte) {
	if h.encrypted && value != nil && strings.HasPrefix(key, "/registry/secrets/") {
		value = fmt.Appendf(nil, "k8s:enc:aescbc:v1:key:%d", h.random.Uint64())
	}
	h.now = h.now.Add(time.Duration(h.random.IntN(300)) * time.Millisecond)
	rows := []snapshot.Row{{Key: key, Value: value}}
	h.revision = h.data.Commit(rows...)

	change := changes.Record{Kind: changes.Put, Row: rows[0]}
	if value == nil {
		change.Kind = changes.Delete
	}
	h.pending = change.Append(changes.Record{Kind: changes.Revision, Revision: h.revision, Time: h.now}.Append(h.pending))
	switch h.random.IntN(60) {
	case 0:
		h.upload()
		h.snapshot()
	case 1, 2:
		h.upload()
	}
}

func (h *history) store(kind catalog.Kind, after int64, write func(io.Writer) error) {
	e := catalog.Entry{History: catalog.HistoryOf("aa", 1), Kind: kind, Time: h.now, After: after, Through: h.revision}
	_, err := h.archive.Put(h.t.Context(), e, "", write)
	must(h.t, err)
	h.pending, h.uploaded = nil, h.revision
}

func (h *history) upload() {
	if h.pending != nil {
		h.store(catalog.Changes, h.uploaded, func(w io.Writer) error {
			_, err := w.Write(h.pending)
			return err
		})
	}
}

func (h *history) snapshot() {
	content := h.data.Content(h.revision, h.now)
	h.store(catalog.Snapshot, 0, func(w io.Writer) error { return content.Write(h.t.Context(), w) })
}

// expire leaves only a new snapshot and those of some revisions, as retention does after a day.
func (h *history) expire(keep ...int64) {
	h.snapshot()
	all, err := h.archive.List(h.t.Context())
	must(h.t, err)
	for _, e := range all {
		if e.Kind == catalog.Changes || (e.Through != h.revision && !slices.Contains(keep, e.Through)) {
			must(h.t, h.archive.Store.Delete(h.t.Context(), e.Name()))
		}
	}
}

// wait lets time pass, with changes that are no part of any deletion.
func (h *history) wait(least, most time.Duration) {
	h.now = h.now.Add(least + time.Duration(h.random.Int64N(int64(most-least))))
	h.record("/registry/events/shop/e", []byte("event"))
	h.record("/registry/deployments/shop2/web", nil)
	if web := h.get("deployments", "web"); web != nil {
		h.set(web, fmt.Sprint(h.now), "status", "seen")
	}
}

const helmMetadata = `"annotations": {"meta.helm.sh/release-namespace": "shop"},
	"managedFields": [{"manager": "helm", "operation": "Apply"}]`

// install installs a release, in a new namespace if there is none.
func (h *history) install() {
	if h.get("namespaces", "shop") == nil {
		h.add("Namespace", "shop", "")
		h.add("ConfigMap", "kube-root-ca.crt", "")
		h.add("Secret", "shop-db", `"data": {"password": %q}`, password)
	}
	h.releases = 0
	h.release(func() {
		h.add("ClusterRole", "shop", `"metadata": {%s}`, helmMetadata)
		h.add("ConfigMap", "prices", `"metadata": {%s}`, helmMetadata)
		h.add("PersistentVolumeClaim", "files", `"metadata": {%s}`, helmMetadata)
		h.add("Service", "web", `"metadata": {%s}, "spec": {"clusterIP": "10.43.0.9"}`, helmMetadata)
		h.add("Deployment", "web", `"metadata": {%s}, "spec": {"template": {"spec": {%s}}}`, helmMetadata, mounts("files"))
		h.add("StatefulSet", "db", `"metadata": {%s}, "spec": {"volumeClaimTemplates": [{"metadata": {"name": "data"}}]}`,
			helmMetadata)
		h.add("CronJob", "report", `"metadata": {%s}, "status": {"lastScheduleTime": "2020-01-01T00:00:00Z"}`, helmMetadata)
		h.add("Job", "migrate", `"metadata": {%s}`, helmMetadata)
		cache := h.add("Cache", "redis", `"metadata": {%s}`, helmMetadata)
		h.add("Secret", "redis", `"metadata": {%s}, "data": {"password": %q}`, ownedBy(cache), password)
		h.add("ConfigMap", "redis", `"metadata": {%s}`, ownedBy(cache))
	})
}

func (h *history) lastRelease() *object { return h.get("secrets", fmt.Sprint("release.v", h.releases)) }

func (h *history) setStatus(record *object, status string) {
	record.Object["data"] = fields{"release": fmt.Sprint(status, record.GetUID())}
	h.set(record, status, "metadata", "labels", "status")
}

// release follows the order of Helm's writes.
func (h *history) release(change func()) {
	previous := h.lastRelease()
	h.releases++
	record := h.add("Secret", fmt.Sprint("release.v", h.releases),
		`"metadata": {"labels": {"owner": "helm", "name": "shop", "status": "pending"}}`)
	change()
	h.reconcile()
	if previous != nil {
		h.setStatus(previous, "superseded")
	}
	h.setStatus(record, "deployed")
}

// upgrade also deletes an object, which must stay deleted.
func (h *history) upgrade() {
	obsolete := h.add("ConfigMap", "obsolete", "")
	h.release(func() {
		h.set(h.get("deployments", "web"), fmt.Sprint(h.releases), "spec", "image")
		h.remove(obsolete)
	})
}

// removeAll deletes objects in a random order. A claim first gets a deletionTimestamp, for its finalizer.
func (h *history) removeAll(chosen func(*object) bool) {
	all := h.all("")
	h.random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for _, o := range all {
		if !chosen(o) {
			continue
		}
		if o.GetKind() == "PersistentVolumeClaim" {
			h.terminate(o)
		}
		h.remove(o)
	}
	h.collectGarbage()
}

func (h *history) terminate(o *object) {
	o.SetDeletionTimestamp(new(metav1.NewTime(h.now)))
	h.put(o)
}

func inChart(o *object) bool { return o.GetAnnotations()["meta.helm.sh/release-namespace"] != "" }

func (h *history) uninstall() {
	h.setStatus(h.lastRelease(), "uninstalling")
	h.remove(h.add("ServiceAccount", "pre-delete-hook", ""))
	h.removeAll(inChart)
	h.setStatus(h.lastRelease(), "uninstalled")
	h.removeAll(func(o *object) bool { return o.GetLabels()["owner"] == "helm" })
}

func (h *history) deleteNamespace() {
	namespace := h.get("namespaces", "shop")
	h.terminate(namespace)
	h.removeAll(func(o *object) bool { return o.GetNamespace() == "shop" && h.random.IntN(2) == 0 })
	h.wait(0, time.Duration(1+h.random.IntN(2)*int(time.Hour))) // a finalizer may be stuck
	h.removeAll(func(o *object) bool { return o.GetNamespace() == "shop" })
	h.remove(namespace)
}

// deleteSomehow returns the last revision before the deletion.
func (h *history) deleteSomehow() (before int64) {
	before = h.revision
	switch h.random.IntN(4) {
	case 0:
		h.deleteNamespace()
		return before
	case 1:
		h.uninstall()
		return before
	case 2:
		h.uninstall()
	case 3: // kubectl delete -f. A Job's deletion wouldn't count
		h.removeAll(func(o *object) bool { return inChart(o) && o.GetKind() != "Job" })
	}
	h.wait(0, 10*time.Minute)
	h.deleteNamespace()
	return before
}

func target(t *testing.T, arg string) undelete.Target {
	parsed, err := undelete.ParseTarget(arg)
	must(t, err)
	return parsed
}

func (h *history) find(arg string) ([]*undelete.Deletion, error) {
	h.upload()
	return undelete.Find(h.t.Context(), h.archive, target(h.t, arg), replay.Options{})
}

func (h *history) wantDeletions(arg string, want ...int64) {
	h.t.Helper()
	found, err := h.find(arg)
	var got []int64
	for _, d := range found {
		got = append(got, d.Before.Revision)
	}
	if !slices.Equal(got, want) {
		h.t.Fatalf("Find(%s) = %v, %v, before the revisions %v; want %v", arg, found, err, got, want)
	}
}

func (h *history) objectsAt(arg string, m catalog.Moment) ([]manifest.Object, error) {
	h.upload()
	t := target(h.t, arg)
	r, err := replay.Build(h.t.Context(), h.archive, replay.Options{Moment: m, Wants: t.Wants})
	must(h.t, err)
	defer r.Close()
	return t.Objects(h.t.Context(), &r.Content)
}

func eachSeed(t *testing.T, seeds uint64, test func(*testing.T, uint64)) {
	for seed := range testenv.Seeds(seeds) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { test(t, seed) })
	}
}

func TestFind_RandomHistories(t *testing.T) {
	eachSeed(t, 40, func(t *testing.T, seed uint64) {
		h := newHistory(t, seed)
		var want []int64
		for range 1 + h.random.IntN(3) {
			h.install()
			for range h.random.IntN(3) {
				h.wait(0, 20*time.Minute)
				h.upgrade()
			}
			if h.random.IntN(2) == 0 { // on purpose, and long ago
				h.remove(h.add("ConfigMap", "unwanted", ""))
				h.wait(16*time.Minute, time.Hour)
			}
			h.wait(0, 5*time.Minute)
			want = append(want, h.deleteSomehow())
			h.wait(0, 20*time.Minute)
		}
		h.wantDeletions("shop", want...)
	})
}

func TestFind_AfterChangesHaveExpired(t *testing.T) {
	eachSeed(t, 12, func(t *testing.T, seed uint64) {
		h := newHistory(t, seed)
		h.install()
		h.snapshot()
		intact := h.revision

		h.terminate(h.get("namespaces", "shop"))
		h.removeAll(func(o *object) bool { return o.GetKind() == "PersistentVolumeClaim" })
		if seed%2 == 0 { // the only period with all moments begins during the deletion
			h.expire(intact)
			h.deleteNamespace()
		} else {
			h.deleteNamespace()
			h.install()
			h.expire(intact)
		}
		h.wantDeletions("shop", intact)
		h.wantDeletions("sts/shop/db", intact)
	})
}

func TestFind_UninstallLongBeforeIsAnotherDeletion(t *testing.T) {
	h := newHistory(t, 1)
	h.install()
	installed := h.revision
	h.uninstall()
	h.wait(time.Hour, 2*time.Hour)
	uninstalled := h.revision
	h.deleteNamespace()
	h.wantDeletions("namespace/shop", installed, uninstalled)
}

func TestFind_OneObject(t *testing.T) {
	h := newHistory(t, 1)
	h.install()
	before := h.revision
	h.remove(h.get("configmaps", "prices"))
	h.wantDeletions("cm/shop/prices", before)

	for _, arg := range []string{"shop", "shoq", "deploy/shop/web"} {
		if found, err := h.find(arg); err == nil || !strings.Contains(err.Error(), "--at") {
			t.Errorf("Find(%s) = %v, %v; want an error that names --at", arg, found, err)
		}
	}
}

func TestTarget_Objects(t *testing.T) {
	h := newHistory(t, 1)
	h.install()
	h.add("Pod", "once", `"spec": {"restartPolicy": "Never"}`)
	h.add("PersistentVolumeClaim", "web-0-scratch", `"metadata": {%s}`, ownedBy(h.get("pods", "web-0")))
	h.add("ClusterRole", "other", "")
	intact := catalog.Moment{Revision: h.revision}
	h.terminate(h.get("namespaces", "shop"))

	for arg, want := range map[string]string{
		"shop": "[namespaces/shop persistentvolumeclaims/data-db-0 persistentvolumeclaims/files secrets/redis " +
			"secrets/release.v1 secrets/shop-db configmaps/prices services/web clusterroles/shop caches.example.com/redis " +
			"deployments/web statefulsets/db cronjobs/report]",
		"sts/shop/db":       "[persistentvolumeclaims/data-db-0 statefulsets/db]",
		"deploy/shop/web":   "[persistentvolumeclaims/files deployments/web]",
		"cache/shop/redis":  "[secrets/redis caches.example.com/redis]",
		"clusterrole/other": "[clusterroles/other]",
		"job/shop/migrate":  "would run again",
		"pod/shop/web-0":    "its controller creates it",
		"shoq":              "doesn't have the namespace shoq",
	} {
		if got := fmt.Sprintln(h.objectsAt(arg, intact)); !strings.Contains(got, want) {
			t.Errorf("Objects(%s) = %s; want %s", arg, got, want)
		}
	}
	if got, err := h.objectsAt("shop", catalog.Moment{}); err == nil {
		t.Errorf("Objects() of a terminating namespace = %v; want an error", got)
	}
}

func TestParseTarget_RefusesBadInput(t *testing.T) {
	for _, arg := range []string{"", "Shop", "a b", "/registry/x", "cm//x", "a/b/c/d", "cm/"} {
		if got, err := undelete.ParseTarget(arg); err == nil {
			t.Errorf("ParseTarget(%q) = %v; want an error", arg, got)
		}
	}
}
