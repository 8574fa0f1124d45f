package diskfaults

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/testkit/testenv"
	"kineshim/testkit/wait"
)

// healthySeeds cover a missing locale, a missing library, a failover, and both sizes of
// shared_buffers.
var healthySeeds = []uint64{4, 6}

// No application, missing package, failover or restart may cause a verdict.
func TestHealthyDisks(t *testing.T) {
	begin(t, false)
	testenv.RootWith(t, testenv.SysAdmin)
	pools := map[string]*pool{}
	for _, size := range []string{smallBuffers, largeBuffers} {
		pools[size] = &pool{ownPackages: true, sharedBuffers: size, pacedScrubs: true}
		t.Cleanup(pools[size].destroy)
	}

	for _, seed := range seeds(t, healthySeeds) {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			t.Parallel()
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("to repeat it: make damage-test SEED=%d CASES=1 TESTFLAGS='-run Healthy'", seed)
				}
			})
			p := drawHealthyPlan(seed)
			t.Logf("seed %d: %v", seed, p)
			c := &healthyTrial{rig: pools[p.sharedBuffers()].armedRig(t), healthyPlan: p}
			c.run()
		})
	}
}

type event string

const (
	primaryKilled    event = "the primary is killed"
	primaryRestarted event = "the primary restarts"
	standbyKilled    event = "the standby is killed"
	standbyRestarted event = "the standby restarts"
	switchedOver     event = "a switchover"
	backendKilled    event = "a backend crashes"
	allKilled        event = "a power cut"
)

// healthyPlan is a case without damage.
type healthyPlan struct {
	// seed determines what the applications do.
	seed uint64
	// missing is what the standby loses before the events; zero: nothing.
	missing osPackage
	events  [2]event
	// flushed: a checkpoint precedes the scrub, so the standby's files are up to date.
	flushed bool
}

func (p healthyPlan) sharedBuffers() string {
	if p.seed%3 == 0 {
		return largeBuffers
	}
	return smallBuffers
}

func (p healthyPlan) String() string {
	return fmt.Sprintf("%q, missing package %q, shared_buffers %s", p.events, p.missing.name, p.sharedBuffers())
}

func drawHealthyPlan(seed uint64) healthyPlan {
	rng := newRand(seed, 1)
	packages := weighted[osPackage]{{4, osPackage{}}, {3, databaseLocale}, {1, columnLocale}, {2, indexLibrary},
		{1, typeLibrary}}
	events := weighted[event]{{4, primaryKilled}, {1, primaryRestarted}, {1, standbyKilled}, {1, standbyRestarted},
		{1, switchedOver}, {1, backendKilled}, {2, allKilled}}
	return healthyPlan{seed: seed, missing: packages.draw(rng), events: [2]event{events.draw(rng), events.draw(rng)},
		flushed: rng.IntN(2) == 0}
}

// healthyTrial is such a case in progress.
type healthyTrial struct {
	*rig
	healthyPlan
	// lacking is the node without the package; "": both have it.
	lacking string
	// workloads run during each shimctl verify.
	workloads []workload
}

func (c *healthyTrial) run() {
	primary := c.primary()
	c.logf("PostgreSQL %s", c.sql(primary, "postgres", "ALTER DATABASE shop RESET ALL", "SHOW server_version")[0])
	c.sql(primary, shop, operatorSetup...)
	c.compact(primary)
	c.write(newRand(c.seed, 3), primary)
	c.workloads = c.createWorkloads(newRand(c.seed, 4))
	stopApplications := c.startApplications(c.seed)
	var install func()
	if c.missing != (osPackage{}) {
		c.lacking = cluster.Other(primary)
		install = c.uninstall(c.lacking, c.missing)
		c.cause(standbyRestarted)
	}
	for _, e := range c.events {
		c.cause(e)
	}
	if c.flushed {
		primary = c.primary()
		c.checkpoint(primary, cluster.Other(primary))
	}
	c.scrubWhileArmed()
	stopApplications()
	if install != nil {
		c.followRemedy(install)
	}
	c.compare(cluster.DataNodes...)
	c.newTrial("").compareShop()
}

// cause returns when failover is armed again.
func (c *healthyTrial) cause(e event) {
	primary := c.primary()
	standby := cluster.Other(primary)
	c.logf("%s; the primary was %s", e, primary)
	switch e {
	case primaryKilled:
		c.must(c.KillNode(primary))
		c.serves(standby)
		c.scrub(standby) // a verdict now could prevent the rewind
	case primaryRestarted:
		c.must(c.Stop(c.ctx, primary))
	case standbyKilled:
		c.must(c.KillNode(standby))
	case standbyRestarted:
		c.must(c.Stop(c.ctx, standby))
	case switchedOver:
		c.must(c.Switchover(c.ctx, standby))
	case backendKilled:
		epoch := c.status(primary).GetEpoch()
		c.killBackend(primary)
		c.untilStatus(primary, "the crash is noticed", func(s *proto.StatusResponse) bool {
			return !s.GetArmed() || s.GetEpoch() > epoch
		})
	case allKilled:
		c.cutPower(cluster.Nodes...)
	}
	c.startAndArm()
}

func (c *healthyTrial) startAndArm() {
	c.must(c.StartAll(c.ctx))
	c.until("failover is armed", func() string {
		c.must(c.NoDamageFound())
		return c.whyUnarmed()
	})
	c.logf("armed")
}

// whyUnarmed returns "" if both nodes report that failover is armed.
func (c *healthyTrial) whyUnarmed() string {
	for _, node := range cluster.DataNodes {
		s, err := c.StatusOf(c.ctx, node)
		if err != nil {
			return err.Error()
		}
		if !s.GetArmed() {
			return fmt.Sprintf("%s: %q", node, s.GetNotArmed())
		}
	}
	return ""
}

// scrubWhileArmed scrubs both copies, during which failover must stay armed.
func (c *healthyTrial) scrubWhileArmed() {
	const pollEvery = 200 * time.Millisecond
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	watching.Go(func() {
		for wait.For(ctx, pollEvery) {
			if why := c.whyUnarmed(); why != "" {
				c.t.Errorf("%s failover is not armed: %s", time.Now().Format("15:04:05.000"), why)
				return
			}
		}
	})
	c.scrub(cluster.DataNodes...)
}

// scrub repeats shimctl verify until the nodes have verified all that their packages allow.
func (c *healthyTrial) scrub(nodes ...string) {
	stopWorkers := c.startWorkers(c.seed, c.workloads)
	defer stopWorkers()

	c.until("the scrubs finish", func() (why string) {
		results, err := c.verifyVia(nodes[0])
		c.must(err)
		c.must(c.NoDamageFound())
		for _, node := range nodes {
			if v := results[node]; !c.isFinal(v) {
				why = fmt.Sprintf("verify %s: %s: %s", node, v.GetResult(), v.GetReason())
				c.logf("again: %s", why)
			}
		}
		return why
	})
	c.logf("scrubbed %v", nodes)
}

// isFinal reports whether a result is the expected one. It fails the case if no retry may change that.
func (c *healthyTrial) isFinal(v *proto.VerifyResponse) bool {
	i := v.GetIntegrity()
	blocked := v.GetNode() == c.lacking && c.missing.blocksScrub
	switch {
	case v.GetResult() == proto.VerifyDamaged, i.GetRepaired() != "", i.GetWithdrawn() != "", len(i.GetSetAside()) > 0:
		c.t.Fatalf("a false verdict or a repair: %v", v)
	case blocked && v.GetResult() == proto.VerifyIntact:
		c.t.Fatalf("%s counts as verified without %s", v.GetNode(), c.missing.name)
	case blocked:
		return strings.Contains(v.GetReason(), "locale") && strings.Contains(i.GetScrubRemedy(), c.missing.name)
	}
	return v.GetResult() == proto.VerifyIntact && i.GetScrubRemedy() == ""
}

// followRemedy installs the package, and restarts the node only if the status says to.
func (c *healthyTrial) followRemedy(install func()) {
	node := c.lacking
	remedy := cluster.Self(c.status(node)).GetIntegrity().GetScrubRemedy()
	if c.missing.blocksScrub {
		c.names(cluster.Other(node), "on "+node+", install the locale "+c.missing.name, remedy, "shimctl verify")
	}
	c.logf("install %s on %s; the remedy is %q", c.missing.name, node, remedy)
	install()
	c.lacking = ""
	if strings.Contains(remedy, "restart kineshim") {
		c.must(c.Stop(c.ctx, node))
		c.startAndArm()
	}
	if c.missing.blocksScrub {
		c.scrubWhileArmed()
	}
}
