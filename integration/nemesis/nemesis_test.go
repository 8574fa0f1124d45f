package nemesis

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab"
	"kineshim/integration/lab/testnet"
	"kineshim/integration/nemesis/mutant"
	"kineshim/testkit/testenv"
)

// long reports whether everything is to run at its full length.
func long() bool { return os.Getenv("KINESHIM_LONG") == "1" }

// config prepares a run, optionally of a product with a bug. It skips the test where no cluster can
// be created.
func config(t *testing.T, bug ...mutant.Mutant) Config {
	t.Helper()
	testenv.Cluster(t, "cluster-test")
	if err := testnet.Supported(); err != nil {
		testenv.Lacks(t, "hosts in network namespaces: %v", err)
	}
	var flags []string
	for _, m := range bug {
		source, err := cluster.Source(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		overlay, err := cluster.Overlay(source, t.TempDir(), m.Replacements...)
		if err != nil {
			t.Fatal(err)
		}
		flags = []string{"-overlay", overlay}
	}
	b, remove, err := cluster.BuildTemp(t.Context(), flags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(remove)
	t.Cleanup(func() {
		if left := testnet.Traces(os.Getpid()); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
	})
	return Config{Binaries: b, Out: t.Output(), KeepDir: cluster.EvidenceDir()}
}

func parse(t *testing.T, text string) []Burst {
	t.Helper()
	plan, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

// aimed are failures that chance rarely or never causes. Each threatens one guarantee.
const aimed = behind + "\n" + unreplicated + "\n" + terminated + "\n" + truncated + `
+0.40s freeze-node primary for 3.50s # it wakes up in a cluster that has failed over
+0.40s stop primary for 1.50s
+0.40s switchover standby
`

const (
	// behind kills the primary while the standby's kineshim is frozen: it wakes up with a replica
	// that is behind its PostgreSQL. The freeze is shorter than the silence after which the primary
	// goes solo.
	behind = "+0.40s freeze standby for 0.17s; +0.55s kill-node primary for 2s"
	// unreplicated makes commits that wait for the standby visible on the primary, by a crash from
	// which PostgreSQL recovers, and kills the primary before the standby has them. It freezes the
	// walsender first, because anything that was sent reaches the standby, however late. All of it
	// takes less than the second after which the primary goes solo.
	unreplicated = "+0.40s freeze-walsender primary for 3s; +0.40s freeze-postgres standby for 0.85s; +0.48s " +
		"kill-walsender primary; +1.20s kill-node primary for 2s"
	// terminated does the same without a crash, so that only the engine restarts.
	terminated = "+0.40s freeze-walsender primary for 3s; +0.60s terminate-commit primary; " +
		"+1.20s kill-node primary for 2s"
	// truncated lets the primary return first, without writes that only the standby still has.
	truncated = "+0s truncate-wal primary for 0.20s; +0s kill-node standby for 3s"
)

// All bursts share a cluster. The plans in testdata once found a bug, which each file describes.
// The first of them needs a new cluster.
func TestNemesis_ClientsNoticeNoFailure(t *testing.T) {
	cfg := config(t)
	plans, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(plans) == 0 {
		t.Fatalf("plans: %v, %v", plans, err)
	}
	for _, path := range plans {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		cfg.Plan = append(cfg.Plan, parse(t, string(text))...)
	}
	rounds, drawn := 1, uint64(2)
	if long() {
		rounds, drawn = 20, 50
	}
	for range rounds {
		cfg.Plan = append(cfg.Plan, parse(t, aimed)...)
	}
	seeds := []uint64{1} // its first bursts are of many kinds, and short
	if long() {
		seeds = append(seeds, rand.Uint64())
	}
	t.Logf("bursts of the seeds %v", seeds)
	for n := range drawn {
		for _, seed := range seeds {
			cfg.Plan = append(cfg.Plan, Draw(seed, n+1))
			if (n+1)%truncatesEvery == 0 {
				cfg.Plan = append(cfg.Plan, DrawTruncation(seed, n+1))
			}
		}
	}
	summary, err := Run(t.Context(), cfg)
	t.Log(summary)
	for _, w := range summary.Wrong {
		t.Error(w)
	}
	if err != nil || summary.Bursts == 0 {
		t.Errorf("%d bursts ran: %v", summary.Bursts, err)
	}
}

func TestNemesis_WithARemoteWitness(t *testing.T) {
	cfg := config(t)
	cfg.RemoteWitness = true
	cfg.Plan = parse(t, `
+0.40s power-cut witness for 0.50s; +1.50s kill-node primary for 2s
+0.40s cut primary-standby for 4s; +0.60s kill witness for 0.20s
+0.40s cut primary-witness for 3s; +0.60s stop witness for 0.50s`)
	for n := range uint64(10) {
		cfg.Plan = append(cfg.Plan, Draw(2, n+1))
	}

	summary, err := Run(t.Context(), cfg)
	t.Log(summary)
	if err != nil || summary.Bursts == 0 || len(summary.Wrong) > 0 {
		t.Errorf("Run() = %v after %d bursts; wrong:\n%s", err, summary.Bursts, strings.Join(summary.Wrong, "\n"))
	}
}

// An outsider deletes one of the clients' keys, and the application's rows. The checks must notice.
func TestNemesis_FindsViolations(t *testing.T) {
	cfg := config(t)
	cfg.Plan, cfg.KeepDir = parse(t, "+0s reload primary"), t.TempDir()
	cfg.breaking = func(t *lab.Trial) error {
		c, prefix := t.Clients[cluster.A], t.Load.Prefix+"mark/"
		resp, err := c.Get(t.Context(), prefix, clientv3.WithPrefix(), clientv3.WithLimit(1))
		if err == nil && len(resp.Kvs) == 0 {
			err = fmt.Errorf("there are no keys under %s, so nothing was broken", prefix)
		}
		if err == nil {
			_, err = c.Delete(t.Context(), string(resp.Kvs[0].Key))
		}
		if err == nil {
			_, err = t.QueryIn(t.Context(), t.A, lab.LedgerDatabase, "DELETE FROM public.ledger")
		}
		return err
	}
	summary, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{": foreign change: /registry/load/", "its row exists 0 times"} {
		if !slices.ContainsFunc(summary.Wrong, func(w string) bool { return strings.Contains(w, want) }) {
			t.Errorf("not found: %s; found:\n%s", want, strings.Join(summary.Wrong, "\n"))
		}
	}
	if kept, _ := filepath.Glob(filepath.Join(cfg.KeepDir, "*", "report.txt")); len(kept) != 1 {
		t.Errorf("stories kept: %v", kept)
	}
}
