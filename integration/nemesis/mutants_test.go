package nemesis

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/watchcheck"
	"kineshim/integration/nemesis/mutant"
	"kineshim/testkit/testenv"
)

// hunt describes how to find a mutant.
type hunt struct {
	mutant mutant.Mutant
	// plan provokes the bug. It runs several times on a cluster, and on several clusters.
	plan            string
	times, clusters int
	// crowd are the clients; nil means manyClients.
	crowd []audit.Habits
	// settings are lines for the data nodes' configurations.
	settings string
	// rules are those that the bug breaks; one of them must be reported.
	rules []watchcheck.Rule
	// quick: it is so fast that every run of the tests includes it.
	quick bool
}

const (
	postmasterKilled = "+0.40s kill-postmaster primary"
	// unanswered lets a commit reach the standby, but freezes the primary's kineshim before it responds.
	unanswered = "+0.40s freeze-walreceiver standby for 0.20s; +0.50s freeze primary for 4s"
	// loadAlone injects no fault for a while.
	loadAlone = "+3s reload primary"
)

var (
	wrongAnswers = []watchcheck.Rule{audit.WrongState, audit.RewoundRevision, audit.LostWrite}
	wrongWrites  = []watchcheck.Rule{audit.WrongState, audit.Twice, audit.FalseClaim, audit.Foreign}
)

var hunts = []hunt{
	{mutant: mutant.LeaseIgnored, times: 3, clusters: 5, rules: wrongAnswers,
		plan: "+0.40s freeze-node primary for 3.50s"},
	// The terminated commit becomes visible without the standby, and the engine restarts.
	{mutant: mutant.BarrierSkipped, times: 3, clusters: 6, rules: wrongAnswers,
		settings: "timing: {replication_stall: 5s}\n",
		plan:     "+0.40s freeze-walsender primary for 6s; +0.90s terminate-commit primary; +3.50s kill-node primary for 2s"},
	{mutant: mutant.CatchUpSkipped, times: 4, clusters: 5, rules: append(wrongAnswers, watchcheck.Gap, watchcheck.Foreign),
		crowd: writers(), plan: unanswered},
	{mutant: mutant.NotAsked, times: 1, clusters: 3, rules: wrongAnswers, plan: loadAlone, quick: true},
	// The next primary would look up the outcome of the writes, so max_wait expires before there is one.
	{mutant: mutant.FalseClaim, times: 3, clusters: 5, rules: []watchcheck.Rule{audit.FalseClaim},
		settings: "max_wait: 200ms\ntiming: {replication_stall: 5s}\n",
		crowd:    writers(), plan: unanswered},
	{mutant: mutant.LostCommitRepeated, times: 4, clusters: 6, rules: wrongWrites, crowd: writers(),
		plan: postmasterKilled},
	{mutant: mutant.NotLookedUp, times: 4, clusters: 5, rules: wrongWrites, crowd: writers(), plan: unanswered},
	{mutant: mutant.ProgressAhead, times: 1, clusters: 3, rules: []watchcheck.Rule{watchcheck.Ahead}, plan: loadAlone},
	{mutant: mutant.AlwaysUnverified, times: 1, clusters: 1, rules: []watchcheck.Rule{needlessJump}, crowd: usual,
		plan: "+0.40s switchover standby"},
	{mutant: mutant.TrustsOwnWAL, times: 2, clusters: 3, rules: append(wrongAnswers, audit.Twice), crowd: usual,
		plan: truncated},
}

// manyClients are the usual ones, and more of them.
func manyClients() []audit.Habits {
	const think = 8 * time.Millisecond
	var out []audit.Habits
	for _, node := range cluster.DataNodes {
		out = append(out,
			audit.Habits{Nodes: []string{node}, Timeout: stepTimeout, Think: think, Reads: 40, Pairs: 8},
			audit.Habits{Nodes: []string{node}, Timeout: stepTimeout, Think: think, Reads: 40, Pairs: 8},
			audit.Habits{Nodes: []string{node}, Timeout: 250 * time.Millisecond, Think: think, Reads: 90, Pairs: 8},
			audit.Habits{Nodes: []string{node}, Timeout: 400 * time.Millisecond, Think: think, Reads: 60, Pairs: 8},
		)
	}
	return append(out,
		audit.Habits{Nodes: cluster.DataNodes, Timeout: 2 * time.Second, Reads: 50, Pairs: 8},
		audit.Habits{Nodes: cluster.DataNodes, Timeout: 2 * time.Second, Think: think, Reads: 50, Pairs: 8},
	)
}

// writers are clients that mostly write single keys. The store's history can't always show the
// outcome of a two-key write.
func writers() []audit.Habits {
	var out []audit.Habits
	for range 5 {
		for _, node := range cluster.DataNodes {
			out = append(out, audit.Habits{Nodes: []string{node}, Timeout: stepTimeout, Think: 2 * time.Millisecond,
				Reads: 20, Pairs: 5})
		}
	}
	return out
}

// The checks must find each mutant, by a rule that its bug breaks.
func TestMutants_AreFound(t *testing.T) {
	for _, h := range hunts {
		t.Run(h.mutant.Name, func(t *testing.T) {
			if !h.quick {
				testenv.Long(t, "cluster-test")
			}
			cfg := config(t, h.mutant)
			cfg.Settings, cfg.Crowd, cfg.KeepDir = h.settings, h.crowd, t.TempDir()
			if cfg.Crowd == nil {
				cfg.Crowd = manyClients()
			}
			cfg.Plan = slices.Repeat(parse(t, h.plan), h.times)
			t.Logf("the bug: %s", h.mutant.Bug)
			for n := range h.clusters {
				cfg.Seed = uint64(n)
				summary, err := Run(t.Context(), cfg)
				if err != nil {
					t.Fatal(err)
				}
				if slices.ContainsFunc(summary.Wrong, h.shows) {
					return
				}
			}
			t.Errorf("not found on %d clusters", h.clusters)
		})
	}
}

// shows reports whether a finding matches the bug.
func (h hunt) shows(wrong string) bool {
	return slices.ContainsFunc(h.rules, func(r watchcheck.Rule) bool { return strings.Contains(wrong, string(r)+": ") })
}

func TestMutants_EachHasHunt(t *testing.T) {
	for _, m := range mutant.All {
		if !slices.ContainsFunc(hunts, func(h hunt) bool { return h.mutant.Name == m.Name }) {
			t.Errorf("no hunt for %s", m.Name)
		}
	}
}
