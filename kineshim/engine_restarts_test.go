package kineshim

import (
	"slices"
	"testing"

	"kineshim/kineshim/engine"
)

func TestEndpoint_ReportsRestartsWithinAnEpoch(t *testing.T) {
	var failures []string
	n := startNode(t, "node1", func(o *Options) {
		o.Restarting = func(failure string) { failures = append(failures, failure) }
	})
	start := func(epoch uint64) {
		n.engine = newFakeEngine()
		if err := n.endpoint.StartEngine(t.Context(), engine.Session{Epoch: epoch}); err != nil {
			t.Fatal(err)
		}
	}

	start(1)
	close(n.engine.failed)
	n.endpoint.StopEngine()
	start(1)
	start(1)
	close(n.engine.failed)
	start(2)

	if want := []string{engine.ErrBroken.Error(), ""}; !slices.Equal(failures, want) {
		t.Errorf("reported %q; want %q", failures, want)
	}
}
