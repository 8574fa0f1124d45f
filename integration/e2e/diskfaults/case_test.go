package diskfaults

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/failover/decide"
	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/clusterload"
	"kineshim/proto"
	"kineshim/testkit/wait"
)

// outcome is what became of a case.
type outcome struct {
	// live: the damage hit data that is in use.
	live bool
	// found is how the cluster described the damage; "": it reported none.
	found string
	// repaired: the member's data was replaced automatically. replaced: an operator had to replace the member.
	repaired, replaced bool
	// withdrawn: the finding went away without either.
	withdrawn bool
	// spread and shopWrong are the exceptions: a wrong page has reached both copies, or an application.
	spread, shopWrong bool
}

// trial is a case in progress.
type trial struct {
	*rig
	plan
	outcome
	// victim is the damaged member, and file the path in its data directory.
	victim, file string
	damagedAt    time.Time
	// logOffset is the size of the victim's log at that time, and oldPID its process, if it was running.
	logOffset, oldPID int
	startedAt         time.Time
	load              *clusterload.Load
	// lift ends a fault that passes.
	lift func()
	// repairs counts the clones that have replaced damaged data, and repairedAt has each node's last.
	repairs    int
	repairedAt map[string]int64
}

// newTrial is for damage that is about to happen.
func (r *rig) newTrial(victim string) *trial {
	return &trial{rig: r, victim: victim, damagedAt: time.Now(), repairedAt: map[string]int64{}}
}

// run damages a file, and checks the promise.
func (r *rig) run(p plan) outcome {
	c := r.newTrial("")
	c.plan = p
	stopAsking := c.damage()
	defer stopAsking()
	if c.read {
		c.readDamagedTable()
	}
	if c.passes != never {
		c.endFault()
	}
	if c.settle(); c.spread {
		return c.finishSpread()
	}
	c.reindexIfOnlyTheApplicationSawIt()
	c.startLoad()
	c.compareAll()
	// A voter that dies of its own damage during a failover would be a second fault.
	if c.isVoterState() && c.restartVictim() {
		c.compareAll()
	}
	repairs := c.repairs
	c.failOver()
	if !c.spread && c.restartVictim() && !c.spread {
		c.compareAll()
	}
	if c.spread {
		return c.finishSpread()
	}
	if c.repairs > repairs { // the standby's copy is not the one that was judged
		c.must(c.Switchover(c.ctx, cluster.Other(c.primary())))
		c.judge(c.primary())
		c.rearm()
	}
	c.checkLoad()
	stopAsking()
	c.removeLatentDamage()
	return c.outcome
}

// damage writes data, and damages a file at the plan's moment. From then on, clients keep asking.
func (c *trial) damage() (stopAsking func()) {
	writes, choices := newRand(c.seed, 2), newRand(c.seed, 3)
	primary := c.primary()
	standby := cluster.Other(primary)
	c.victim = map[role]string{onPrimary: primary, onStandby: standby, onWitness: cluster.Witness}[c.role]

	var older map[string][]byte
	if c.kind == rolledBack {
		c.write(writes, primary)
		c.checkpoint(primary, standby)
		older = c.copyFiles(c.victim, primary)
		if c.isVoterTarget() { // an election changes the voters' files
			c.switchOverAndBack(primary)
		}
	}
	c.write(writes, primary)
	c.compact(primary)
	c.write(writes, primary)
	if c.target == lastRows {
		c.fillLastPage(writes, primary)
	}
	if c.frozen {
		c.sql(primary, kubernetes, "VACUUM (FREEZE) kine, kineshim_state, kineshim_lease")
	}
	located := c.locate(primary, c.target)
	if c.newEpoch {
		c.switchOverAndBack(primary)
	}
	if !c.idle {
		c.startLoad()
	}
	if !c.dirty {
		c.checkpoint(primary, standby)
	}
	if c.target == recentWAL {
		located = c.walOf(primary, func() { c.writeKeys(writes, primary, 50) })
	}
	if c.read {
		c.evictBuffers(primary)
	}
	if c.alone {
		c.must(c.Stop(c.ctx, standby))
		c.solo(primary)
	}
	up := slices.DeleteFunc(slices.Clone(cluster.Nodes), func(node string) bool { return c.alone && node == standby })

	switch c.moment {
	case afterStop:
		c.must(c.Stop(c.ctx, c.victim))
	case afterKill:
		c.must(c.KillNode(c.victim))
	case afterCut:
		c.cutPower(up...)
	}
	if c.file = c.choose(choices, c.victim, c.plan, located, older); c.file == "" {
		c.t.Fatalf("%s has no file that can be %s", c.victim, c.kind)
	}
	log, _ := os.ReadFile(c.LogPath(c.victim))
	c.damagedAt, c.logOffset, c.oldPID = time.Now(), len(log), c.PID(c.victim)
	what, hit, lift, err := inject(choices, filepath.Join(c.DataDir(c.victim), c.file), c.plan, located[c.file],
		older[c.file])
	c.must(err)
	c.lift = lift
	c.t.Cleanup(lift)
	_, targeted := located[c.file]
	c.live = hit && (targeted || c.isVoterState())
	c.logf("the %s %s: %s %s", c.role, c.victim, c.file, what)
	if c.moment == beforeCrash {
		c.killBackend(c.victim)
	}
	c.startedAt = time.Now()
	for _, node := range up {
		if !c.Running(node) {
			c.start(node)
		}
	}
	return c.keepAsking()
}

func (r *rig) switchTo(node string) {
	r.must(r.Switchover(r.ctx, node))
	r.armed()
}

func (r *rig) switchOverAndBack(primary string) {
	r.switchTo(cluster.Other(primary))
	r.switchTo(primary)
}

func (c *trial) isVoterTarget() bool { return c.role == onWitness || c.target == ownFile }

func (c *trial) isVoterState() bool { return voterFile.MatchString(c.file) }

// maySpread reports whether the case can fall under the exception.
func (c *trial) maySpread() bool {
	return c.mayPassChecksums() && pagedFile.MatchString(c.file)
}

// startLoad starts the checked load, unless it runs.
func (c *trial) startLoad() {
	if c.load != nil {
		return
	}
	c.loads++
	var err error
	c.load, err = clusterload.Start(c.ctx, clusterload.Options{Cluster: c.Cluster, Clients: c.clients, Dir: c.Dir(),
		Number: c.loads, Via: c.primary(), Work: audit.Load{Workers: 2, Think: 80 * time.Millisecond}})
	c.must(err)
	c.t.Cleanup(c.load.Abandon)
}

func (c *trial) checkLoad() {
	c.must(c.load.Halt())
	twoPrimaries, _ := c.load.Gates()
	for _, violation := range append(twoPrimaries, c.load.Check(c.ctx)...) {
		c.t.Error(violation)
	}
}

// compareAll compares everything through both nodes.
func (c *trial) compareAll() {
	c.compare(cluster.DataNodes...)
	c.compareShop()
}

func (c *trial) compareShop() {
	c.retry("the application reads its table", func(ctx context.Context) error {
		err := c.askShop(ctx, c.primary())
		if !errors.Is(err, errWrong) {
			return err
		}
		c.wrongIn(shop, err)
		return nil
	})
}

// wrongIn fails the case, unless the application has an old page that no other page contradicts.
func (c *trial) wrongIn(database string, err error) {
	c.t.Helper()
	if database != shop || c.target.database() != shop || c.kind != rolledBack || c.found != "" {
		c.t.Fatal(err)
	}
	c.logf("exception: %v", err)
	c.shopWrong, c.spent = true, true
}

// readDamagedTable lets the application's index scan meet the damage, which may mark entries as dead.
func (c *trial) readDamagedTable() {
	ctx, cancel := context.WithTimeout(c.ctx, 2*requestWithin)
	defer cancel()
	var err error
	_ = wait.Until(ctx, "the application connects", func() string { // the damage may prevent a start
		err = c.askShop(ctx, c.victim)
		if _, refused := errors.AsType[*pgconn.ConnectError](err); refused {
			return err.Error()
		}
		return ""
	})
	c.logf("the application has read its table: %v", err)
	// Replay recreates a deleted file, with zeros for the pages that aren't in the WAL.
	if errors.Is(err, errWrong) && !c.mayPassChecksums() && c.kind != deleted {
		c.t.Fatal(err)
	}
}

// failOver kills the primary. The other node must then serve everything, with the witness's vote. Each
// copy is judged while it is the primary.
func (c *trial) failOver() {
	old := c.primary()
	c.judge(old)
	c.logf("kill the primary %s", old)
	c.must(c.KillNode(old))
	if next := cluster.Other(old); c.takesOver(next) {
		c.compare(next)
		c.judge(next)
	}
	c.must(c.Start(c.ctx, old))
	if c.rearm(); !c.spread {
		c.compare(old)
	}
}

// takesOver waits until the standby serves. It returns false only for the limit that
// postgres/DAMAGE.md states under "A standby's WAL": an armed standby may have a deleted
// or unreadable WAL file, and the cluster then waits for the primary.
func (c *trial) takesOver(standby string) (serves bool) {
	lostFile := c.kind == deleted || c.kind == unreadable
	lacksWAL := standby == c.victim && !c.repaired && lostFile && walSegment.MatchString(c.file)

	c.untilStatus(standby, standby+" serves", func(s *proto.StatusResponse) bool {
		serves = cluster.Self(s).GetGateOpen()
		return serves || (lacksWAL && cluster.Self(s).GetRole() == string(decide.Stopped))
	})
	if !serves {
		c.logf("exception: %s can't take over without %s", standby, c.file)
	}
	return serves
}

// restartVictim reveals damage in files that are only read at a start. It does nothing, and returns
// false, if the victim has started since the damage.
func (c *trial) restartVictim() bool {
	if c.PID(c.victim) != c.oldPID {
		return false
	}
	c.logf("restart %s", c.victim)
	c.must(c.KillNode(c.victim))
	c.start(c.victim)
	c.rearm()
	return true
}

// finishSpread checks what remains of the promise when both copies are damaged. Not all history can be
// read then, but no client has had a wrong answer.
func (c *trial) finishSpread() outcome {
	c.spent = true
	if !c.maySpread() {
		c.t.Errorf("both copies are damaged, although only a page that passes its checksum may spread")
	}
	if c.load != nil {
		c.must(c.load.Halt())
		twoPrimaries, _ := c.load.Gates()
		in := audit.Input{Entries: c.load.Entries(), Sights: c.load.Sights()}
		for _, violation := range append(twoPrimaries, audit.CheckRealTime(in)...) {
			c.t.Error(violation)
		}
	}
	c.names(c.victim, "backup")
	return c.outcome
}

// removeLatentDamage clones the victim if it may still have harmless damage, which could combine with
// that of a later case.
func (c *trial) removeLatentDamage() {
	if c.repaired || c.spent || !strings.HasPrefix(c.file, "pgdata/") || walSegment.MatchString(c.file) {
		return
	}
	c.must(c.KillNode(c.victim))
	c.serves(cluster.Other(c.victim))
	c.must(os.RemoveAll(c.pgdata(c.victim)))
	c.start(c.victim)
	c.armed()
}
