package raftwitness

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"

	"github.com/hashicorp/raft"
)

// changeAndSnapshot commits a change, has the voter drop its whole log for a snapshot, and commits
// another.
func (b *bubble) changeAndSnapshot(name string) {
	b.change("a", time.Second)
	b.watch(300 * ms)
	r := b.node(name).raft
	c := r.ReloadableConfig()
	c.TrailingLogs = 0
	if err := r.ReloadConfig(c); err != nil {
		b.t.Fatal(err)
	}
	if err := r.Snapshot().Error(); err != nil {
		b.t.Fatal(err)
	}
	b.change("a", time.Second)
	b.watch(1500 * ms)
}

// tryOpen returns the error with which a stopped voter refuses to start.
func (b *bubble) tryOpen(name string) error {
	cfg, port := b.nodes[name].cfg, b.net.Listen("spare")
	defer port.Close()
	cfg.Listener = transport.NewListener(port, cfg.Log)
	defer cfg.Listener.Close()
	n, err := Open(cfg)
	if err == nil {
		_ = n.raft.Shutdown().Error()
		_ = n.closeFiles()
	}
	return err
}

// One file of a follower is damaged. The follower then either has the right record, or refuses with
// the remedy, or is refused by the others. The leader keeps its term and its lease.
func TestDamagedFile_VoterRecoversOrRefuses(t *testing.T) {
	for seed := range votertest.DamageSeeds(testenv.Seeds(24)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inLedBubble(t, seed, func(t *testing.T, b *bubble) { b.damageFollower(rand.New(rand.NewPCG(seed, 47))) })
		})
	}
}

func (b *bubble) damageFollower(rng *rand.Rand) {
	t, victim, remedy := b.t, "w", "shimctl witness replace"
	if rng.IntN(2) == 0 {
		victim, remedy = "b", "shimctl node replace b"
	}
	dir, term := b.nodes[victim].cfg.Dir, b.node("a").Term()
	b.changeAndSnapshot(victim)
	older := votertest.Files(t, dir)
	b.stop(victim, false, false)
	b.start(victim)
	b.watch(time.Second)
	b.changeAndSnapshot(victim)

	names := slices.Sorted(maps.Keys(votertest.Files(t, dir)))
	file, kind := names[rng.IntN(len(names))], votertest.DamageKinds[rng.IntN(len(votertest.DamageKinds))]
	running := rng.IntN(2) == 0
	if !running {
		b.stop(victim, false, false)
	}
	votertest.Damage(t, rng, filepath.Join(dir, file), kind, older[file])
	if running {
		b.change("a", time.Second)
		b.watch(time.Second)
		b.stop(victim, false, false)
	}

	outcome := "recovers"
	if err := b.tryOpen(victim); err != nil {
		outcome = "refuses"
		if top, _, _ := strings.Cut(file, "/"); !strings.Contains(err.Error(), top) ||
			!strings.Contains(err.Error(), remedy) {
			t.Errorf("the error lacks the file or the remedy: %v", err)
		}
	} else {
		b.start(victim)
	}
	b.change("a", time.Second)
	b.watch(2 * time.Second) // compares the records
	if n := b.node(victim); n != nil && n.Status().Void != "" {
		outcome = "is void"
	} else if n != nil {
		_, want := b.node("a").Record()
		if _, got := n.Record(); got != want {
			t.Errorf("%s has applied entry %d instead of %d", victim, got, want)
		}
	}
	if b.node("a").Term() != term || b.node("a").LeaseLeft() == 0 {
		t.Errorf("the leader was disturbed: term %d became %d", term, b.node("a").Term())
	}
	t.Logf("%s: %s, running %v: %s", path.Base(file), kind, running, outcome)
}

func TestDamagedLog_LeaderStopsAndTheStandbyTakesOver(t *testing.T) {
	inLedBubble(t, 1, func(t *testing.T, b *bubble) {
		if err := os.Truncate(filepath.Join(b.nodes["a"].cfg.Dir, "raft.db"), 100); err != nil {
			t.Fatal(err)
		}
		b.takesOver("b", probeEvery+2*time.Second)
		<-b.nodes["a"].ended
		if b.node("a").raft.State() != raft.Shutdown || b.node("a").LeaseLeft() > 0 {
			t.Error("a is still running")
		}
	})
}

func TestDamagedSnapshot_IsReplacedWhileRunning(t *testing.T) {
	inLedBubble(t, 1, func(t *testing.T, b *bubble) {
		b.changeAndSnapshot("b")
		paths, _ := filepath.Glob(filepath.Join(b.node("b").snapshots.Dir, "*", "state.bin"))
		votertest.Damage(t, b.rng, paths[0], "flip", nil)
		b.watch(snapshotCheckEvery + time.Second)
		b.stop("b", false, false)
		if err := b.tryOpen("b"); err != nil {
			t.Error(err)
		}
	})
}
