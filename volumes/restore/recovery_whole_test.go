package restore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/testkit/k3stest"
	"kineshim/testkit/testenv"
	"kineshim/volumes"
)

var errInjected = errors.New("injected")

// atEachEffect calls test with new releases. In each, reached is true at one later effect of the
// recovery. Without KINESHIM_LONG, it takes only every stride-th.
func atEachEffect(t *testing.T, stride int, test func(r *release, reached func() bool)) {
	kv := k3stest.Datastore(t)
	if testenv.IsLong() {
		stride = 1
	}

	for at, effects := 1, 1; effects >= at-stride && !t.Failed(); at += stride {
		effects = 0
		t.Run(fmt.Sprint("effect ", at), func(t *testing.T) {
			test(newRelease(t, kv), func() bool {
				effects++
				return effects == at
			})
		})
	}
}

func TestRecovery_IsWholeIfTheServerReturnsAndTheProcessDiesAtAnyStep(t *testing.T) {
	atEachEffect(t, 5, func(r *release, reached func() bool) {
		tooLate := true
		r.afterEffect = func() {
			if reached() {
				tooLate = r.committed
				r.setSilent("")
				panic(errKilled)
			}
		}

		if err := r.run(); err != errKilled {
			must(r.t, err)
		}
		r.settle()
		r.requireRolledBack(tooLate)
	})
}

func TestRecovery_DownloadsNoMoreOnceTheServerHasReturned(t *testing.T) {
	r := newRelease(t, k3stest.Datastore(t))
	r.afterEffect = func() {
		if len(r.downloads) > 0 {
			r.setSilent("")
		}
	}

	r.want("it is called off", errors.Is(r.run(), ErrSourceAlive), true)
	r.want("the downloads", r.downloads, "map[data:1]")
	r.want("the files on node2", r.readOn("node2", "*/*"), "")
	r.settle()
	r.requireRolledBack(false)
}

func TestRecovery_NeedsSpaceForAllDownloadsAtOnce(t *testing.T) {
	r := newRelease(t, k3stest.Datastore(t))
	disk, err := volumes.DiskOf(r.dir)
	must(t, err)
	for i := range r.Backups {
		r.Backups[i].Bytes = (disk.Free - volumes.ReserveBytes(disk.Total)) * 2 / 5
	}
	if r.Backups[0].Bytes < 100<<20 {
		t.Skip("the disk is almost full")
	}

	err = r.run()
	r.want("the third claim doesn't fit", strings.Contains(fmt.Sprint(err), "shop/queue: "), true)
	r.want("the downloads", len(r.downloads), 0)
	r.settle()
	r.requireRolledBack(false)
}

// A tool such as Argo CD creates the missing static PVs again, once. node1 returns before or after
// the next run.
func TestRecovery_OutlastsAToolThatAppliesThePVsAgain(t *testing.T) {
	for _, returnsAtOnce := range []bool{false, true} {
		atEachEffect(t, 3, func(r *release, reached func() bool) {
			inGit := map[string]*core.PersistentVolume{}
			for name, pv := range r.pvs {
				inGit[name] = pv.DeepCopy()
			}

			r.afterEffect = func() {
				if len(r.pvs) == len(inGit) || !reached() {
					return
				}
				r.reapplied = true
				for name, pv := range inGit {
					if r.pvs[name] == nil {
						pv.UID, r.pvs[name], r.pvcs[name].Status.Phase = r.meta("").UID, pv, core.ClaimBound
					}
				}
			}

			_ = r.run() // it may notice the tool
			if !returnsAtOnce {
				must(r.t, r.run())
			}
			r.settle()
			r.requireRolledBack(!returnsAtOnce || r.serverOf(r.components[0]) == "node2")
		})
	}
}

// disturb does to a random component what clusters do during an outage, and names that.
func (r *release) disturb(random *rand.Rand) string {
	c := r.components[random.IntN(len(r.components))]
	terminate := func() {
		for i := range c.pods {
			c.pods[i].DeletionTimestamp = new(metav1.Now())
		}
	}

	switch dice := random.IntN(6); {
	case c.deleted:
		return "nothing"
	case dice == 0:
		terminate()
		return "terminating"
	case dice == 1:
		for i := range c.pods {
			c.pods[i].Status.Phase = core.PodFailed
		}
		c.startsIn = random.IntN(1000)
		return "evicted"
	case dice == 2 && !r.committed:
		c.image = "web:2"
		terminate()
		c.startsIn = 0
		r.runControllers()
		return "broken"
	case dice == 3 && len(r.members()) > 2:
		c.deleted, r.pvcs[c.name].DeletionTimestamp = true, new(metav1.Now())
		terminate()
		return "deleted"
	}

	c.pods, c.startsIn = nil, random.IntN(1000)
	return "slow"
}

// isBroken reports whether a member's pod asks for an image that node2 lacks.
func (r *release) isBroken() bool {
	return slices.ContainsFunc(r.members(), func(c *component) bool {
		return slices.ContainsFunc(c.pods, func(p core.Pod) bool {
			return !volumes.Finished(p) && p.Spec.Containers[0].Image == "web:2"
		})
	})
}

func TestRecovery_RollsBackAllOrNoneInRandomHistories(t *testing.T) {
	kv := k3stest.Datastore(t)
	seeds := uint64(15)
	if testenv.IsLong() {
		seeds = 300
	}

	seen := map[string]int{}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			r := newRelease(t, kv)
			note := func(event string) {
				t.Log(event)
				seen[event]++
			}

			// The last check precedes the deletion by one request, which has no effect.
			r.beforeCommit = func() {
				if r.silent == "" || r.isBroken() {
					t.Errorf("a PV is deleted, although node1 is back (%t), or a pod is broken", r.silent == "")
				}
			}
			r.failsDownload = func() bool { return random.IntN(8) == 0 }
			r.afterEffect = func() {
				switch dice := random.IntN(100); {
				case dice < 3:
					note("killed")
					panic(errKilled)
				case dice < 4:
					note("returned")
					r.setSilent("")
				case dice < 8:
					note(r.disturb(random))
				}
			}

			note(r.disturb(random))
			for range 4 {
				t.Log("run:", r.run())
			}

			// Without further faults, nothing but an obstacle keeps the application down.
			r.afterEffect, r.failsDownload = func() {}, func() bool { return false }
			for _, c := range r.components {
				c.startsIn = 0
			}
			r.runControllers()
			if r.silent != "" && !r.isBroken() {
				must(t, r.run())
				r.want("it has recovered", r.serverOf(r.members()[0]), "node2")
			}

			r.settle()
			r.requireRolledBack(r.committed)
			note(fmt.Sprint("rolled back: ", r.committed))
		})
	}

	ranAll := uint64(seen["rolled back: true"]+seen["rolled back: false"]) == seeds
	for _, event := range []string{"killed", "returned", "terminating", "evicted", "broken", "deleted", "slow",
		"rolled back: true", "rolled back: false"} {
		if seen[event] == 0 && ranAll {
			t.Errorf("no history has the event %q", event)
		}
	}
}
