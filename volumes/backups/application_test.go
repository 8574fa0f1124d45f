package backups

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/internal/health"
	"kineshim/volumes"
)

func TestState_InStep(t *testing.T) {
	st := State{Known: volumes.Catalog{
		"failed": {Outcome: volumes.Outcome{Problem: "failed"}},
		"unused": {Outcome: volumes.Outcome{UnusedAt: time.Now()}},
	}}
	var application []volumes.Volume
	for _, name := range []string{"daily", "failed", "hourly", "unused"} {
		application = append(application, volumes.Volume{Claim: claim(name), PVC: &core.PersistentVolumeClaim{}})
	}
	application[0].PVC.Annotations = map[string]string{volumes.IntervalAnnotation: "1d"}

	for due, want := range map[string]string{
		"daily":  "shop/daily shop/hourly shop/unused",
		"hourly": "shop/hourly shop/unused",
		"failed": "shop/failed",
		"unused": "shop/unused",
		"none":   "",
	} {
		if got := volumes.Refs(st.inStep(application, map[string]bool{due: true})); got != want {
			t.Errorf("%s is due: got %q, want %q", due, got, want)
		}
	}
}

func TestServer_BacksUpAnApplicationTogetherOrWarns(t *testing.T) {
	r := newRig(t, "a", "b", "unused")
	r.pods = []string{`{"metadata": {"namespace": "shop", "uid": "web"}, "spec": {"nodeName": "node1", "volumes": [
		{"persistentVolumeClaim": {"claimName": "a"}}, {"persistentVolumeClaim": {"claimName": "b"}},
		{"persistentVolumeClaim": {"claimName": "unused"}}]}}`}
	check(t, os.Remove(r.path("unused/file")))
	check(t, r.backUp("b"))
	restored := r.state().Known["b"]
	restored.Origin.Operation = volumes.Restore
	check(t, r.Host.Record(restored))

	r.run()
	local, err := r.Host.Local()
	check(t, err)
	if a, b := local["a"], local["b"]; !a.Last.Time.Equal(b.Last.Time) || b.Warning != "" || b.Origin != restored.Origin {
		t.Fatalf("got %+v and %+v; want one time, no warning, and b's origin", a, b)
	}

	check(t, os.WriteFile(r.workDir("a")+".attempt", nil, 0o600))
	check(t, r.unlessLocked(t.Context(), "a", func() error {
		r.run()
		return nil
	}))
	if got := r.published("b").Sequence; got != 2 {
		t.Fatalf("while the due claim is locked: b has %d backups, want 2", got)
	}

	check(t, os.Remove(r.workDir("a")+"/view"))
	check(t, os.WriteFile(r.workDir("a")+"/view", nil, 0o600))
	r.Run(t.Context(), func([]health.Condition) {}, func(error) {})
	known := r.state().Known
	if a, b := known["a"], known["b"]; a.Problem == "" || b.Last.Sequence != 3 || !strings.Contains(b.Warning, "moment") {
		t.Errorf("got %+v and %+v; want a's failure, and b's third backup with a warning", a, b)
	}
}

func TestServer_ReportsMistakesInAnnotations(t *testing.T) {
	r := newRig(t, "data")
	r.annotations = `"kineshim/backup-exclude": "f*"`
	if err := r.backUp("data"); err == nil || errors.Is(err, volumes.ErrUnused) {
		t.Errorf("with every file excluded: got %v, want a failure", err)
	}

	r.annotations = `"kineshim/backup-exclude": "/data/cache", "kineshim/backup-interval": "never"`
	check(t, r.backUp("data"))
	for _, want := range []string{`"data/cache"`, `"never"`} {
		if got := r.state().Known["data"].Warning; !strings.Contains(got, want) {
			t.Errorf("got the warning %q, want one about %s", got, want)
		}
	}
}
