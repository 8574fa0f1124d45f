package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/k3s/k3sdata"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/volumes/restic"
)

// forgetBackups gives a claim an outcome, but no backup.
func (w *world) forgetBackups(name string, outcome volumes.Outcome) {
	claim := volumes.Claim{Namespace: "shop", Name: name, UID: string(w.pvcs[name].UID)}
	w.Backups = slices.DeleteFunc(w.Backups, func(b volumes.Backup) bool { return b.Claim == claim })
	must(w.t, k3sdata.Set(w.t.Context(), w, volumes.CatalogPrefix+claim.UID, nil))
	must(w.t, volumes.Publish(w.t.Context(), w, volumes.Entry{Claim: claim, Outcome: outcome}))
}

func (w *world) exclude(name string) {
	w.pvcs[name].Annotations = map[string]string{volumes.BackupAnnotation: "false"}
}

// advised returns the request of the first command in an error.
func (w *world) advised(err error) Request {
	w.t.Helper()
	found := regexp.MustCompile(`sudo shimctl volumes (\w+)((?: shop/\w+)+)`).FindStringSubmatch(fmt.Sprint(err))
	if found == nil {
		w.t.Fatalf("got %v, want an error with a command", err)
	}
	return Request{Operation: volumes.Operation(found[1]), Claims: strings.Fields(found[2])}
}

// killAt makes the nth effect from now end the operation, and reports whether that has happened.
func (w *world) killAt(n int) (killed func() bool) {
	w.afterEffect = func() {
		if n--; n == 0 {
			panic(errKilled)
		}
	}
	return func() bool {
		w.afterEffect = func() {}
		return n <= 0
	}
}

func TestRestore_CreatesUnusedClaimAfterDeathAtEachStep(t *testing.T) {
	kv := k3stest.Datastore(t)
	for step := 1; ; step++ {
		w := newWorld(t, kv, "node1")
		w.forgetBackups("media", volumes.Outcome{UnusedAt: time.Now()})

		killed := w.killAt(step)
		err := w.restore(restoreOf("node1"))
		again := killed()
		if again {
			err = w.restore(restoreOf("node1"))
		}

		must(t, err)
		w.want(fmt.Sprint("after step ", step, ", pods started with"), w.started, "[node2:backup,]")
		w.requireFinished()
		if !again {
			return
		}
	}
}

func TestRestore_WholeApplications(t *testing.T) {
	kv := k3stest.Datastore(t)
	run := func(name string, test func(*world)) {
		t.Run(name, func(t *testing.T) { test(newWorld(t, kv, "node1")) })
	}

	run("one claim stands for its application", func(w *world) {
		must(w.t, w.restore(Request{Operation: volumes.Restore, Claims: []string{"shop/media"}}))
		w.want("pods started with", w.started, "[node2:backup,backup]")
		w.want("a move is advised", strings.Contains(w.output.String(), "volumes move shop/data shop/media"), true)

		catalog, err := volumes.LoadCatalog(w.t.Context(), w)
		must(w.t, err)
		origin := catalog[w.Backups[0].UID].Origin
		w.want("the origin", []any{origin.Operation, origin.From, origin.BackupTime.Equal(w.Backups[0].Time)},
			"[restore node1 true]")
	})

	for name, spoil := range map[string]func(*world){
		"an excluded claim":        func(w *world) { w.exclude("media") },
		"a claim without a backup": func(w *world) { w.forgetBackups("media", volumes.Outcome{Problem: "failed"}) },
	} {
		run(name+" is only emptied on request", func(w *world) {
			spoil(w)
			remedy := w.advised(w.restore(restoreOf("node1")))
			w.want("pod and files", []any{w.pod.Spec.NodeName, w.read("*")}, "[node1 ]")

			must(w.t, w.restore(remedy))
			must(w.t, w.restore(restoreOf("node1")))
			w.want("pods started with", w.started, "[node2:backup,]")
		})
	}

	run("an application without backups is only a failure if it is split", func(w *world) {
		w.exclude("data")
		w.exclude("media")
		must(w.t, w.restore(restoreOf("node1")))
		w.want("the pod's node", w.pod.Spec.NodeName, "node1")

		must(w.t, w.restore(Request{Operation: volumes.Release, Claims: []string{"shop/data"}}))
		w.refuses(restoreOf("node1"), "volumes release shop/media")
	})

	run("the smallest returns first, and failures stop no other", func(w *world) {
		w.Backups[0].Bytes = 3
		for name, bytes := range map[string]int64{"archive": 1 << 60, "broken": 2, "vault": 1} {
			w.addVolume(name, "node1")
			w.Backups[len(w.Backups)-1].Bytes = bytes
		}
		var order []string
		w.Extract = func(ctx context.Context, b volumes.Backup, dir string) error {
			order = append(order, b.Name+":"+w.read("vault"))
			if b.Name == "broken" {
				return errors.New("injected")
			}
			return w.extractBackup(ctx, b, dir)
		}

		err := w.restore(restoreOf("node1"))
		w.want("extractions", order, "[vault: broken:backup data:backup media:backup]")
		w.want("pods started with", w.started, "[node2:backup,backup]")
		w.want("the large claim is reported", strings.Contains(fmt.Sprint(err), "shop/archive"), true)
		w.want("the claims to repeat", w.advised(err).Claims, "[shop/broken]")
	})

	run("damaged files are only used on request", func(w *world) {
		w.Extract = extractDamaged(w.t)
		w.refuses(both, "volumes restore shop/data shop/media --allow-partial")
		w.refuses(both, "--allow-partial")
		w.want("pod and files", []any{w.pod.Spec.NodeName, w.read("data")}, "[node1 ]")

		w.AllowDamaged = true
		must(w.t, w.restore(both))
		w.want("pods started with", w.started, "[node2:intact,intact]")
		w.requireFinished()
	})

	run("a failed download is kept for the next attempt", func(w *world) {
		killed := w.killAt(2)
		w.refuses(both, "killed")
		w.want("killed", killed(), true)

		w.Extract = func(_ context.Context, _ volumes.Backup, dir string) error {
			_, err := os.Stat(dir + ".partial/file")
			return fmt.Errorf("resumable: %t", err == nil)
		}
		w.refuses(both, "resumable: true")
	})
}

func extractDamaged(t *testing.T) func(context.Context, volumes.Backup, string) error {
	return func(_ context.Context, _ volumes.Backup, dir string) error {
		k3stest.WriteFiles(t, dir+".partial/view", map[string]string{"file": "intact"})
		return &restic.DamagedError{Dir: dir + ".partial/view", Files: []string{"photo"}}
	}
}

func TestExtractTo_DeliversIntactFilesAndFails(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "out")
	err := Extractor{Extract: extractDamaged(t), Out: t.Output()}.ExtractTo(t.Context(), volumes.Backup{ID: "1"}, dir)

	if damage, ok := errors.AsType[*restic.DamagedError](err); !ok || damage.Dir != dir {
		t.Errorf("ExtractTo() = %v, want damage in %s", err, dir)
	}
	if got, err := os.ReadFile(dir + "/file"); string(got) != "intact" {
		t.Errorf("the other file = %q, %v; want %q", got, err, "intact")
	}
}

func TestExtractTo_KeepsExistingFiles(t *testing.T) {
	for _, existing := range []string{"out", "out/file", guard.DownloadPrefix + "out/file"} {
		dir := t.TempDir()
		k3stest.WriteFiles(t, dir, map[string]string{existing: "kept"})
		obstacle := filepath.Join(dir, strings.TrimSuffix(existing, "/file"))
		must(t, os.Chmod(obstacle, 0o755))

		// Without Extract, any attempt to extract panics.
		err := Extractor{}.ExtractTo(t.Context(), volumes.Backup{ID: "1"}, filepath.Join(dir, "out"))
		if err == nil || !strings.Contains(err.Error(), obstacle) {
			t.Errorf("ExtractTo() = %v, want an error that names %s", err, obstacle)
		}
		if got, err := os.ReadFile(filepath.Join(dir, existing)); string(got) != "kept" {
			t.Errorf("%s = %q, %v; want %q", existing, got, err, "kept")
		}
	}
}
