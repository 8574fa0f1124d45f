package terminal

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/status/overview"
)

func TestWrap_KeepsCommandsAndKeywordsWhole(t *testing.T) {
	for _, whole := range []string{
		"sudo shimctl node off node1", "journalctl -u kineshim -n 50", "df -i", "raftwitness join witness.json",
		"shimctl k3s configure && systemctl restart k3s", "ip route get 192.0.2.1", "k3s kubectl uncordon node1",
		"echo 'DROP TABLE a,  b; VACUUM (FULL)' | sudo shimctl database psql shop", "sudo kill $(pidof k3s) 7",
		"sudo grep -A1 'PID 7' /var/lib/kineshim/postgres.log", "smartctl --all /dev/sda",
		"APPLICATIONS ARE DOWN", "NOT ARMED", "failover is armed", "member_unreachable (node2)",
	} {
		for _, sentence := range []string{"if it's off, run: %s", "check it (%s), and wait", "%s. Then wait for it",
			"or use %s (it asks first)"} {
			for width := 10; width < 100; width++ {
				lines := wrap(fmt.Sprintf(sentence, whole), width)
				tooLong := func(l string) bool { return len(l) > max(width, len(whole)+len("(),")) }
				if !strings.Contains(strings.Join(lines, "\n"), whole) || slices.ContainsFunc(lines, tooLong) {
					t.Fatalf("%q at width %d: %q", whole, width, lines)
				}
			}
		}
	}
}

func TestWrap_ChangesOnlySpaces(t *testing.T) {
	parts := []string{" ", " ", "sudo ", "'", `"`, "$(", "(", ")", ".", "-x", "word", "NOT", "ü", "\xff", "a_b"}
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		text := ""
		for range random.IntN(40) {
			text += parts[random.IntN(len(parts))]
		}
		lines := wrap(text, random.IntN(30)-5)
		if !slices.Equal(strings.Fields(strings.Join(lines, " ")), strings.Fields(text)) {
			t.Fatalf("seed %d: %q became %q", seed, text, lines)
		}
	}
}

func TestOverview_ListsTheFirstApplicationsWithProblems(t *testing.T) {
	o := overview.Overview{Machines: []overview.Machine{{Name: "node1"}},
		Applications: []overview.Application{{Name: "shop/web", Health: overview.Cell{State: overview.Good}}}}
	for i := range 20 {
		o.Applications = append(o.Applications, overview.Application{Name: fmt.Sprint("shop/db", i),
			Health: overview.Cell{State: overview.Warn, Text: "not ready"}, On: []string{"node1"}})
	}
	var out Text
	out.Overview(o, time.Time{})
	text := out.String()
	if strings.Count(text, ": not ready, on node1") != maxApplications || strings.Contains(text, "shop/web") ||
		!strings.Contains(text, "shimctl workloads") {
		t.Error(text)
	}
}

func TestOverview_ShortensOnlyAnOutage(t *testing.T) {
	o := overview.Overview{State: overview.Bad, Headline: "DOWN.", Causes: []overview.Cause{
		{State: overview.Bad, Summary: "It is off.", Do: []string{"switch it on"}, Fallbacks: []string{"replace it"},
			Details: []string{"no answer"}},
		{State: overview.Bad, Summary: "It has no step.", Details: []string{"its only reason"}},
		{State: overview.Warn, Summary: "The disk is full.", MayObstruct: true},
		{State: overview.Warn, Summary: "The backup is late."},
	}}
	essential := []string{"It is off.", "switch it on", "its only reason", "The disk is full."}
	further := []string{"replace it", "no answer", "The backup is late."}

	for _, c := range []struct {
		state        overview.State
		wide, isLong bool
	}{{overview.Bad, false, false}, {overview.Bad, true, true}, {overview.Warn, false, true}} {
		out := Text{Wide: c.wide}
		o.State = c.state
		out.Overview(o, time.Time{})

		for _, text := range slices.Concat(essential, further) {
			if want := c.isLong || slices.Contains(essential, text); strings.Contains(out.String(), text) != want {
				t.Errorf("%+v: showing %q is %v in:\n%s", c, text, !want, out.String())
			}
		}
	}
}
