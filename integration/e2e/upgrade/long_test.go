package upgrade

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/record"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

func eachRelease(t *testing.T, try func(t *testing.T, release Release)) {
	t.Helper()
	testenv.Long(t, "upgrade-test")
	t.Parallel()
	for _, release := range Releases {
		t.Run(release.Name, func(t *testing.T) { try(t, release) })
	}
}

// In every mixture of versions, each member is killed, each data node also as the primary. No
// acknowledged write is lost, and everything stored is still there.
func TestUpgrade_EveryOrderWithFailovers(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		for _, order := range release.Orders() {
			t.Run(strings.Join(order, " "), func(t *testing.T) {
				r := createdBy(t, release) // a new one: the record keeps its last 200 events only
				s := r.store(t)
				l := r.startLoad(t)
				for _, to := range []cluster.Binaries{r.now, r.old} {
					for _, node := range order {
						l.change(t, node, to)
						for range cluster.DataNodes {
							l.kill(t, r.primary(t))
						}
						l.kill(t, cluster.Witness)
					}
					s.check(t)
				}
				l.finish(t)
			})
			if t.Failed() {
				return // the others would fail the same way
			}
		}
	})
}

// Members of this version can join with the release's tokens, whichever version the first node
// runs. The cluster starts at the level that all of them support.
func TestJoin_WithTokensOfRelease(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		now := this(t)
		for who, after := range map[string]map[string]cluster.Binaries{
			"the newcomers change": {cluster.B: now, cluster.Witness: now},
			"the founder changes":  {cluster.A: now},
			"all change":           {cluster.A: now, cluster.B: now, cluster.Witness: now},
		} {
			if release.before("0.2.0") && after[cluster.B] != now {
				continue // the joining server would copy the founder's accept_plain_text, which it doesn't know
			}
			t.Run(who, func(t *testing.T) {
				r := createdBy(t, release, func(o *cluster.Options) { o.AfterInit = after })
				want := release.InitialLevel
				if after[cluster.A] == now {
					want = release.Level
				}
				if len(after) == len(cluster.Nodes) {
					want = record.NewestLevel
				}
				r.waitStatus(t, cluster.A, fmt.Sprint("level ", want),
					func(s *proto.StatusResponse) bool { return max(1, s.GetLevel()) == want })
				// 0.1.0's shimctl can't save a newer primary's snapshot, and a node before 0.3.0 shows the notes
				// on levels that this version hides in the history.
				oldShimctl, oldStandby := release.before("0.2.0"), release.before("0.3.0") && after[cluster.B] != now
				if after[cluster.A] == now && (oldShimctl || oldStandby) {
					r.storeData(t)
				} else {
					r.store(t)
				}
			})
		}
	})
}

// If a node was replaced, or one has served alone, the cluster's Raft logs start with a snapshot.
// It changes to this version and back like any other.
func TestUpgrade_OfRepairedCluster(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		r := createdBy(t, release)
		r.replace(t, cluster.B)
		r.waitArmed(t)
		// a follower learns that a little later
		r.waitStatus(t, cluster.B, "it is paired", func(s *proto.StatusResponse) bool { return s.GetMode() == "paired" })
		must(t, r.KillNode(cluster.A))
		must(t, r.KillNode(cluster.Witness))
		r.serveAlone(t, cluster.B)
		// The release enrolls them, and they join as this version.
		r.use(t, cluster.Witness, r.now)
		r.replace(t, cluster.Witness)
		r.use(t, cluster.A, r.now)
		r.replace(t, cluster.A)
		r.waitArmed(t)
		s := r.store(t)
		l := r.startLoad(t)
		for _, to := range []cluster.Binaries{r.now, r.old, r.now} {
			l.roll(t, to)
			for range cluster.DataNodes {
				l.kill(t, r.primary(t))
			}
			s.check(t)
		}
		l.finish(t)
	})
}

// replace re-enrolls the node, with `shimctl node replace` and `join`, and starts it.
func (r *rig) replace(t *testing.T, node string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	// It is refused until the third member has joined.
	testenv.Within(t, armWithin, node+" is replaced", func() error { return r.Replace(ctx, r.primary(t), node, true) })
	must(t, r.Start(ctx, node))
}

// serveAlone makes the node serve without the others, which are lost, on an operator's behalf.
func (r *rig) serveAlone(t *testing.T, node string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*askWithin) // outlasts the polling, to keep the last refusal
	defer cancel()
	// It is refused until the others have been unreachable for a while.
	testenv.Within(t, askWithin, node+" serves alone", func() error {
		cmd := exec.CommandContext(ctx, r.old.Shimctl, "--socket", r.SocketPath(node), "serve", "--alone")
		cmd.Stdin = strings.NewReader("serve alone\n")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// Both the previous version and the next one can restore a snapshot; the previous one, if it is saved
// for it.
func TestSnapshot_RestoredByBothVersions(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		r := createdBy(t, release)
		s := r.store(t)
		ctx, cancel := context.WithTimeout(t.Context(), 2*armWithin)
		defer cancel()
		restore := func(with cluster.Binaries, file string) {
			t.Helper()
			primary := r.primary(t)
			save := []string{"save", s.file("again.snap")}
			if with == r.now {
				save = append(save, "--format", "kineshim")
			}
			for _, verb := range [][]string{{"restore", "--replace", "--yes", s.file(file)}, save} {
				_, err := output(ctx, with.Shimctl, append([]string{"--socket", r.SocketPath(primary), "snapshot"}, verb...)...)
				must(t, err)
				// A restore restarts the engine. A read waits for that, and a save doesn't.
				_, err = r.clients[primary].Get(ctx, "any")
				must(t, err)
			}
			r.waitArmed(t)
			for _, node := range cluster.DataNodes {
				at := &sight{t, node, map[string]string{}}
				s.lookAtLeases(ctx, at)
				s.lookAtPresent(ctx, at)
				for what, seen := range at.seen {
					if seen != s.seen[what] {
						t.Errorf("%s through %s: %s\nwant %s", what, node, short(seen), short(s.seen[what]))
					}
				}
			}
		}
		l := r.startLoad(t)
		l.roll(t, r.now)
		l.finish(t)
		restore(r.now, "stored.snap")
		l = r.startLoad(t)
		l.roll(t, r.old)
		l.finish(t)
		restore(r.old, "again.snap")
	})
}

// After a finished upgrade, a member that is downgraded to the release doesn't participate, and
// recovers with this version. The others keep serving.
func TestDowngrade_AfterFinishedUpgradeIsExcluded(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		if release.Level == record.NewestLevel {
			t.Skip("this release supports the newest level, so it can always participate")
		}
		r := createdBy(t, release)
		s := r.store(t)
		l := r.startLoad(t)
		l.roll(t, r.now)
		r.finishUpgrade(t)
		r.advised(t, cluster.A, "none", "")
		for _, node := range cluster.Nodes {
			began := l.Now()
			r.change(t, node, r.old)
			going := cluster.A
			if node == cluster.A {
				going = cluster.B
			}
			r.waitStatus(t, going, node+" takes no part", func(s *proto.StatusResponse) bool {
				return s.GetServing() && !s.GetArmed() && slices.ContainsFunc(s.GetNodes(), func(n *proto.NodeStatus) bool {
					return n.GetName() == node && n.GetHealth() == "its version is too old to take part"
				})
			})
			time.Sleep(5 * time.Second) // long enough to be elected and promoted, if it could be
			l.waitWrite(t, going, l.Now())
			r.change(t, node, r.now)
			l.back(t, node, began)
		}
		for range cluster.DataNodes {
			l.kill(t, r.primary(t))
		}
		l.finish(t)
		s.check(t)
	})
}
