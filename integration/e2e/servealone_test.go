package e2e

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
)

// serveAlone makes the node serve alone with the operator's confirmation, as soon as that is
// possible, and waits until it serves.
func (r *rig) serveAlone(t *testing.T, node string, force bool) *proto.PreviewAloneResponse {
	t.Helper()
	control, err := r.Control(node)
	must(t, err)
	var preview *proto.PreviewAloneResponse
	r.eventually(t, "preview", func(ctx context.Context) error {
		if preview, err = control.PreviewAlone(ctx, &proto.PreviewAloneRequest{}); err == nil && !preview.Possible {
			err = errors.New(preview.Reason)
		}
		return err
	})
	t.Logf("preview: %v", preview)
	for name, q := range map[string]*proto.ServeAloneRequest{
		"without the confirmation": {Confirm: "something else", Force: true},
		"without --force":          {Confirm: preview.Confirm},
	} {
		if q.Confirm == preview.Confirm && preview.Safe {
			continue
		}
		if done, err := control.ServeAlone(t.Context(), q); err != nil || done.Done {
			t.Fatalf("it serves alone %s: %v, %v", name, done, err)
		}
	}
	began := time.Now()
	done, err := control.ServeAlone(t.Context(),
		&proto.ServeAloneRequest{Operator: "test", Confirm: preview.Confirm, Force: force})
	if err != nil || !done.Done {
		t.Fatalf("serve alone: %v, %v", done, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), failoverWithin)
	defer cancel()
	must(t, r.WaitStatus(ctx, node, node+" serves alone", func(s *proto.StatusResponse) string {
		if !cluster.Self(s).GetGateOpen() || s.GetEpoch() != done.Epoch {
			return "its gate is closed: " + cluster.Self(s).GetGateReason()
		}
		return ""
	}))
	t.Logf("%s served alone after %s", node, time.Since(began).Round(time.Millisecond))
	return preview
}

// refusedAlone returns why the node refuses to serve alone.
func (r *rig) refusedAlone(t *testing.T, node string) string {
	t.Helper()
	control, err := r.Control(node)
	must(t, err)
	p, err := control.PreviewAlone(t.Context(), &proto.PreviewAloneRequest{})
	must(t, err)
	if p.Possible {
		t.Errorf("%s would be allowed to serve alone: %v", node, p)
	}
	return p.Reason
}

// Lab row 49: the primary and the witness are lost at once. The standby has everything,
// but serves only after an operator's confirmation.
func TestServeAlone_StandbyAfterOthersAreLost(t *testing.T) {
	r := armed(t)
	p := r.primary(t)
	last := cluster.Other(p)
	// It serves alone in the same process, which must explicitly release its old log. Garbage
	// collection must not do it by accident.
	t.Setenv("GOGC", "off")
	must(t, r.KillNode(last))
	r.start(t, last)
	t.Setenv("GOGC", "") // later tests use the cluster too
	r.waitArmed(t)
	r.create(t, p, "/alone/both")
	r.waitMode(t, last, "paired", failoverWithin) // wait until it knows too: a follower learns of commits a little later
	if why := r.refusedAlone(t, last); !strings.Contains(why, "is alive and serving") {
		t.Error(why)
	}
	must(t, r.FreezeKineshim(cluster.Witness)) // so that nothing more can be committed
	must(t, r.KillNode(p))
	must(t, r.KillNode(cluster.Witness))
	preview := r.serveAlone(t, last, false)
	if !preview.Safe || len(preview.Others) != 2 {
		t.Errorf("preview: %v", preview)
	}
	if !r.has(t, last, "/alone/both") {
		t.Error("a write that both had is lost")
	}
	r.create(t, last, "/alone/after")
	// It is the only member, even after a restart.
	must(t, r.KillNode(last))
	r.start(t, last)
	if !r.has(t, last, "/alone/after") {
		t.Error("a write is lost after a restart")
	}
	r.replace(t, cluster.Witness, false)
	r.replace(t, p, false)
	r.waitArmed(t)
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	must(t, r.Switchover(ctx, p))
	if !r.has(t, p, "/alone/both") || !r.has(t, p, "/alone/after") {
		t.Error("the replaced node lacks a write")
	}
}

// One node served alone, and is then permanently lost. The other one, which had come back and
// learned of it, is all that is left.
func TestNodeGivenUp_ServesAloneAsLastResort(t *testing.T) {
	r := armed(t)
	p := r.primary(t)
	last := cluster.Other(p)
	r.create(t, p, "/void/both")
	r.waitMode(t, last, "paired", failoverWithin)
	must(t, r.FreezeKineshim(cluster.Witness)) // so that nothing more can be committed
	must(t, r.KillNode(p))
	must(t, r.KillNode(cluster.Witness))
	r.serveAlone(t, last, false)
	r.create(t, last, "/void/lost")
	r.start(t, p)
	r.reports(t, p, cluster.HealthSays(p, "abandoned this voter"))
	r.eventually(t, "the void node sees that the other one is there", func(context.Context) error {
		if why := r.refusedAlone(t, p); !strings.Contains(why, "shimctl node replace "+p) {
			return errors.New(why)
		}
		return nil
	})
	must(t, r.KillNode(last))
	preview := r.serveAlone(t, p, true)
	if v := preview.Verdict; preview.Safe || v.GetBreach() != "superseded" || !strings.HasPrefix(v.GetBy(), last+"-") ||
		v.GetAtUnixMilli() == 0 {
		t.Errorf("preview: %v", preview)
	}
	if !r.has(t, p, "/void/both") || r.has(t, p, "/void/lost") {
		t.Error("it serves a history other than its own")
	}
	must(t, r.KillNode(p))
	r.start(t, p) // nothing of the old verdict is left
	r.create(t, p, "/void/after")
	r.replace(t, cluster.Witness, false)
	r.replace(t, last, false)
	r.waitArmed(t)
	r.discardsLostWrites(t, last, "/void/lost")
}

// The operator was wrong, or the machines come back: a node that was behind is serving alone, and
// the old primary and the witness, which form a majority of the members they know, start again.
// They serve nothing, and the old primary saves its diverged writes.
func TestMembersGivenUp_ServeNothingOnReturn(t *testing.T) {
	r := armed(t)
	p := r.primary(t)
	last := cluster.Other(p)
	r.create(t, p, "/fenced/both")
	must(t, r.KillNode(last))
	r.waitMode(t, p, "solo", failoverWithin)
	r.create(t, p, "/fenced/lost")
	must(t, r.KillNode(p))
	must(t, r.KillNode(cluster.Witness))
	r.start(t, last)
	preview := r.serveAlone(t, last, true)
	if preview.Safe { // its last record lists it as in sync: it was down when the primary went solo
		t.Error("the node that was down says that nothing would be lost")
	}
	r.create(t, last, "/fenced/after")
	gates := r.WatchGates()
	r.start(t, cluster.Witness, p)
	r.reports(t, p, cluster.HealthSays(p, "abandoned this voter"))
	time.Sleep(3 * time.Second) // as long as it takes to elect, promote and serve several times
	if s, err := r.StatusOf(t.Context(), p); err != nil || cluster.Self(s).GetVoid() == "" ||
		cluster.Self(s).GetRole() == "primary" {
		t.Errorf("the old primary: %v, %v", s, err)
	}
	log, err := os.ReadFile(r.LogPath(cluster.Witness))
	must(t, err)
	if !strings.Contains(string(log), "this voter is void") {
		t.Error("the old witness does not know that it was given up")
	}
	must(t, r.Kill(cluster.Witness))
	r.replace(t, cluster.Witness, false)
	r.replace(t, p, false)
	r.waitArmed(t)
	found, epochs := gates.Stop()
	for _, f := range found {
		t.Error(f)
	}
	for epoch, node := range epochs {
		if node != last {
			t.Errorf("%s served epoch %d", node, epoch)
		}
	}
	kept, err := filepath.Glob(filepath.Join(r.DataDir(p), "diverged", "*", "about.json"))
	must(t, err)
	if len(kept) == 0 {
		t.Error("the old primary's diverged writes were not saved")
	}
	r.discardsLostWrites(t, p, "/fenced/lost")
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	must(t, r.Switchover(ctx, p))
	if !r.has(t, p, "/fenced/both") || !r.has(t, p, "/fenced/after") || r.has(t, p, "/fenced/lost") {
		t.Error("the old primary came back with a different history")
	}
}
