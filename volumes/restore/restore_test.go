package restore

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/k3s/k3sdata"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
	"kineshim/volumes/guard"
)

func restoreOf(server string) Request { return Request{Operation: volumes.Restore, Server: server} }

func TestRestore_ContinuesAfterDeathAtEachStep(t *testing.T) {
	kv := k3stest.Datastore(t)
	for _, server := range []string{"node1", "node2"} {
		for step, killed := 1, true; killed; step++ {
			killed = false
			t.Run(fmt.Sprint(server, "/", step), func(t *testing.T) {
				w := newWorld(t, kv, server)
				q, kept := both, 2
				if server == "node1" {
					q, kept = restoreOf(server), 0
					w.silenceNode1()
					w.proof = true
				} else {
					w.writeFiles()
				}
				effects := 0
				w.afterEffect = func() {
					effects++
					if effects == step {
						killed = true
						panic(errKilled)
					}
				}
				err := w.restore(q)
				if killed {
					err = w.restore(q)
				}
				must(t, err)
				w.want("pods started with", slices.Compact(w.started), "[node2:backup,backup]")
				w.want("kept directories", strings.Count(w.read("*.replaced-*"), "present"), kept)
				w.requireFinished()
			})
		}
	}
}

func (w *world) requireFinished() {
	catalog, err := volumes.LoadCatalog(w.t.Context(), w)
	must(w.t, err)
	for _, name := range claims {
		w.want("policy", w.pvs[name].Spec.PersistentVolumeReclaimPolicy, "Delete")
		w.want("the provisioner's node", w.pvs[name].Annotations[provisionerNodeAnnotation], "node2")
		w.want("it is the source", w.inspect(name).Is(catalog[string(w.pvcs[name].UID)].Source), true)
	}
	journals, err := k3sdata.Values(w.t.Context(), w, volumes.JournalPrefix)
	must(w.t, err)
	work, err := filepath.Glob(w.path(".kineshim*"))
	must(w.t, err)
	w.want("leftovers", len(journals)+len(work), 0)
}

func (w *world) inspect(name string) guard.Content {
	found, err := guard.Inspect(w.Host, w.path(name))
	must(w.t, err)
	return found
}

func (w *world) refuses(q Request, why string) {
	w.t.Helper()
	if err := w.restore(q); err == nil || !strings.Contains(err.Error(), why) {
		w.t.Fatalf("got %v, want %q", err, why)
	}
}

func TestRestore_RefusesBeforeStoppingAnything(t *testing.T) {
	kv := k3stest.Datastore(t)
	for why, prepare := range map[string]func(*world, *Request){
		"no proof":            func(w *world, _ *Request) { w.silenceNode1() },
		"delete pod web-0":    func(w *world, _ *Request) { w.pod.OwnerReferences = nil },
		"until it has":        func(w *world, _ *Request) { w.pod.OwnerReferences[0].Kind = "Job" },
		"use a later --at":    func(_ *world, q *Request) { q.At = time.Unix(1, 0) },
		"there is no server":  func(_ *world, q *Request) { *q = restoreOf("node9") },
		"create it again":     func(w *world, _ *Request) { delete(w.pvcs, "media") },
		"would be deleted":    func(w *world, _ *Request) { w.pvcs["media"].DeletionTimestamp = new(metav1.Now()) },
		"of free space":       func(w *world, _ *Request) { w.Backups[1].Bytes = 1 << 60 },
		"a storage directory": func(w *world, _ *Request) { w.pvs["media"].Spec.Local.Path += "/../../outside" },
		"would share":         func(w *world, _ *Request) { w.pvs["media"].Spec.Local.Path = w.path("data/inner") },
		"deleted meanwhile":   func(w *world, _ *Request) { w.afterEffect = func() { w.pvcs["data"].UID = "new" } },
		"has been recreated": func(w *world, _ *Request) {
			w.Backups = append(w.Backups, volumes.Backup{Namespace: "shop", Name: "data", UID: "old"})
		},
		"Links aren't followed": func(w *world, q *Request) {
			must(w.t, os.MkdirAll(w.path(""), 0o700))
			must(w.t, os.Symlink(w.t.TempDir(), w.path("data")))
			q.Operation = volumes.Release
		},
		"it is a symbolic link": func(w *world, _ *Request) {
			must(w.t, os.MkdirAll(w.path(""), 0o700))
			must(w.t, os.Symlink(w.t.TempDir(), w.path("link")))
			w.pvs["media"].Spec.Local.Path = w.path("link/media")
		},
	} {
		t.Run(why, func(t *testing.T) {
			w, q := newWorld(t, kv, "node1"), both
			prepare(w, &q)
			w.refuses(q, why)
			w.want("pod and PVs", []any{w.pod.Spec.NodeName, w.started, len(w.pvs)}, "[node1 [] 2]")
		})
	}
}

func TestRestore_Scenarios(t *testing.T) {
	kv := k3stest.Datastore(t)
	release := Request{Claims: both.Claims, Operation: volumes.Release}
	startK3s := func(w *world) {
		w.storeObjects()
		must(w.t, guard.BeforeStart(w.t.Context(), w.Host, w, nil, w))
	}
	moveData := func(w *world) {
		must(w.t, volumes.Publish(w.t.Context(), w, volumes.Entry{Claim: w.Backups[0].Claim,
			Source: volumes.Source{Server: "node1", Path: w.path("data"), Directory: "new", Generation: 1 << 40}}))
	}
	run := func(name, server string, test func(*world)) {
		t.Run(name, func(t *testing.T) { test(newWorld(t, kv, server)) })
	}
	run("the proof ends midway", "node1", func(w *world) {
		w.silenceNode1()
		w.proof = true
		w.afterEffect = func() {
			w.proof = !strings.Contains(w.output.String(), "Stopping")
			if w.nodes["node1"] != nil && strings.Contains(w.output.String(), "a sign of life") {
				w.want("the pod is left alone", w.pod.DeletionTimestamp == nil, true)
				delete(w.nodes, "node1")
			}
		}
		must(w.t, w.restore(both))
		w.want("it has waited", w.nodes["node1"] == nil, true)
		w.requireFinished()
	})
	run("a PV is recreated, and the operator gives up", "node2", func(w *world) {
		w.writeFiles()
		fromGit := w.pvs["data"].DeepCopy()
		fromGit.UID = "from-git"
		w.afterEffect = func() {
			if w.pod.DeletionTimestamp != nil {
				w.pvs["data"] = fromGit
			}
		}
		w.refuses(both, "can't be kept stopped")
		w.afterEffect = func() {}
		must(w.t, w.restore(release))
		w.want("pods started with", w.started, "[node2:present,present]")
		w.requireFinished()
	})
	run("the claim moves while a release is being confirmed", "node2", func(w *world) {
		w.writeFiles()
		p, err := w.Plan(w.t.Context(), release)
		must(w.t, err)
		key := volumes.CatalogPrefix + w.Backups[0].UID
		entry := string(k3stest.Keys(w.t, kv)[key])

		planned := w.pvs["data"].UID
		w.pvs["data"].UID = "moved"
		w.want("the plan's PV", p.Applications[0][0].PV.UID, planned)

		const why = "PersistentVolume data has been recreated"
		if err := w.Run(w.t.Context(), p); err == nil || !strings.Contains(err.Error(), why) {
			w.t.Fatalf("Run() = %v, want %q", err, why)
		}
		w.want("the catalog's entry", string(k3stest.Keys(w.t, kv)[key]), entry)
		w.want("files and new pods", []any{w.read("*"), w.started}, "[present present []]")
	})
	run("a repeat keeps what the restored pods have written", "node1", func(w *world) {
		w.afterEffect = func() {
			if len(w.started) > 0 {
				panic(errKilled)
			}
		}
		w.refuses(both, "killed")
		w.afterEffect = func() {}
		later := w.Backups[0]
		later.ID = "later"
		later.Sequence++
		w.Backups = append(w.Backups, later)
		must(w.t, w.restore(both))
		w.want("starts", len(w.started), 1)
		w.requireFinished()
	})
	run("an old copy without a record is blocked, and taken back", "node2", func(w *world) {
		k3stest.WriteFiles(w.t, w.path("data"), map[string]string{"file": "old"})
		moveData(w)
		startK3s(w)
		w.refuses(release, "move them there")
		must(w.t, os.Remove(w.path("data")))
		must(w.t, os.Rename(guard.LastAside(w.Host, w.path("data")), w.path("data")))
		must(w.t, w.restore(release))
		startK3s(w)
		w.want("files", w.read("data"), "old")
	})
	run("a directory is retired, unless another claim uses it", "node2", func(w *world) {
		for inner, blocked := range map[string]bool{"data/inner": false, "media": true} {
			w := newWorld(w.t, kv, "node2")
			w.writeFiles()
			w.pvs["media"].Spec.Local.Path = w.path(inner)
			w.storeObjects()
			moveData(w)
			must(w.t, guard.Retire(w.t.Context(), w.Host, w, w))
			w.want("blocked", w.inspect("data").Blocked, blocked)
		}
	})
	run("a disk is lost while the daemon is down", "node2", func(w *world) {
		w.writeFiles()
		must(w.t, os.RemoveAll(w.path("data")))
		must(w.t, guard.WithoutDatastore(w.Host, w))
		w.want("blocked", []bool{w.inspect("data").Blocked, w.inspect("media").Blocked}, "[true false]")
	})
	run("a new machine", "node2", func(w *world) {
		must(w.t, os.MkdirAll(w.path("media"), 0o755))
		startK3s(w)
		startK3s(w)
		w.want("blocked", w.inspect("data").Blocked && w.inspect("media").Blocked, true)
		must(w.t, w.restore(Request{Claims: []string{"shop/media"}, Operation: volumes.Release}))
		startK3s(w)
		must(w.t, w.restore(restoreOf("node2")))
		w.want("files", w.read("data")+","+w.read("media"), "backup,")
		w.requireFinished()
	})
	run("a healthy server is left alone", "node2", func(w *world) {
		w.writeFiles()
		startK3s(w)
		must(w.t, w.restore(restoreOf("node2")))
		must(w.t, w.restore(release))
		w.want("files and new pods", []any{w.read("*"), w.started}, "[present present []]")
	})
	run("the mount point of a late disk stays", "node2", func(w *world) {
		w.writeFiles()
		must(w.t, os.Rename(w.path("data"), w.path("disk")))
		must(w.t, os.Mkdir(w.path("data"), 0o755))
		startK3s(w)
		w.want("blocked", w.inspect("data").Blocked, false)
	})
	run("a server returns after a move and a rollback", "node2", func(w *world) {
		ctx := w.t.Context()
		w.writeFiles()
		w.storeObjects()
		before := k3stest.Keys(w.t, kv)
		moveData(w)
		kept, err := guard.Keep(ctx, w)
		must(w.t, err)
		k3stest.Store(w.t, kv, before)
		must(w.t, kept.PutBack(ctx, w, w))
		w.want("warnings", strings.Count(w.output.String(), "on node1: sudo shimctl volumes release"), 1)
		startK3s(w)
		w.want("blocked", w.inspect("data").Blocked, true)
		w.want("files", w.read("data.replaced-*")+","+w.read("media"), "present,present")
	})
	run("the new server repairs a rollback", "node1", func(w *world) {
		w.writeFiles()
		k3stest.Store(w.t, kv, nil)
		startK3s(w)
		catalog, err := volumes.LoadCatalog(w.t.Context(), w)
		must(w.t, err)
		w.want("the source", catalog[w.Backups[0].UID].Source.Server, "node2")
		w.refuses(restoreOf("node1"), "volumes release shop/data")
		must(w.t, w.restore(release))
		w.want("pods started with", w.started, "[node2:present,present]")
		w.requireFinished()
	})
}

func TestChoose(t *testing.T) {
	backup := func(id, uid string, sequence, at int64) volumes.Backup {
		return volumes.Backup{ID: id, Namespace: "shop", Name: "data", UID: uid, Sequence: sequence,
			Time: time.Unix(at, 0)}
	}
	all := []volumes.Backup{backup("deleted", "a", 9, 10), backup("fast clock", "b", 1, 90), backup("last", "b", 2, 30)}
	for _, c := range []struct {
		uid  string
		at   time.Time
		want string
	}{
		{"b", time.Time{}, "last"}, {"b", time.Unix(10, 0), "deleted"},
		{"a", time.Time{}, "deleted"}, {"c", time.Time{}, "last"},
	} {
		if got, err := Choose(all, "shop/data", c.uid, c.at); err != nil || got.ID != c.want {
			t.Errorf("%+v: got %q, %v", c, got.ID, err)
		}
	}
}
