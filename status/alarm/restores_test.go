package alarm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

func TestClosing_NamesRestoresOfItsOwnOutage(t *testing.T) {
	for _, sender := range []string{"a", "w"} {
		w := newWorld(t, sender)
		for minutes := range 8 {
			age := fmt.Sprintf("backed up %d min ago", minutes)
			w.observe(time.Minute, down(healthcode.PodsPinned, "shop/db").Because(age))
		}
		w.expect(sender + " workloads wrong")

		restored := health.Pass(healthcode.PodsPinned, "")
		restored = restored.With(healthcode.Restores,
			[]healthcode.Restore{{Claim: "shop/data", At: w.now, BackupAt: anyTime}})
		w.observe(2*time.Minute, restored)
		w.expect(sender + " workloads well")
		const want = "may lack recent changes.\n\nAction is required.\n" +
			"why: volume shop/data was restored from its backup of 2026-01-02 03:04:05 UTC"
		if got := w.last().Text; !strings.Contains(got, want) {
			t.Errorf("closing message = %q, want it to contain %q", got, want)
		}

		w.observe(5*time.Minute, restored, down(healthcode.PodsWaiting, "shop/till"))
		w.observe(2*time.Minute, restored)
		if got := w.last(); got.Act || strings.Contains(got.Text, "shop/data") {
			t.Errorf("the next outage's closing message = %q, want no restore and no action", got.Text)
		}
	}
}

func TestClosing_OmitsOutageThatWasClosed(t *testing.T) {
	w := newWorld(t, "a")
	w.kill("b")
	w.observe(2*time.Minute, down(healthcode.PodsWaiting, "shop/db"))
	w.observe(5 * time.Minute)
	w.observe(2*time.Minute, down(healthcode.PodsPending, "shop/till"))
	w.observe(2 * time.Minute)

	got := strings.Join(w.last().Story, "\n")
	if !strings.Contains(got, "shop/till") || strings.Contains(got, "shop/db") {
		t.Errorf("story = %q, want shop/till but not shop/db", got)
	}
}

func TestMessage_LongReasonsLeaveCommandsWhole(t *testing.T) {
	const step = "on node2: sudo shimctl volumes restore --server node1"
	m := Message{Why: slices.Repeat([]string{strings.Repeat("x", maxLine)}, 10), Do: slices.Repeat([]string{step}, 8)}
	m.finish()

	if got := strings.Count(m.Text, step+"\n"); got != 8 {
		t.Errorf("the text has %d commands, want 8:\n%s", got, m.Text)
	}
}
