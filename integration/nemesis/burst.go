package nemesis

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/watchcheck"
	"kineshim/integration/lab"
)

const (
	// warmUp is how long the load runs before the first fault, and coolDown how long after the
	// cluster is armed again.
	warmUp   = 500 * time.Millisecond
	coolDown = 300 * time.Millisecond
	// cleanWithin is the timeout for deleting a burst's keys.
	cleanWithin = 30 * time.Second
	// onePauseAtMost limits the time without an acknowledged write, on any node, while one thing is
	// broken and the machine's cores are shared. Most failures take a second; the write probe finds
	// a PostgreSQL that hangs after three.
	onePauseAtMost = 15 * time.Second
)

// strike runs a burst and checks the outcome.
func (r *runner) strike(t *lab.Trial, n int, burst Burst) {
	began, epoch := time.Now(), t.Epoch(t.A)
	if t.Load.First <= r.revision {
		t.Failf("the first write of the burst has revision %d, after one of revision %d", t.Load.First, r.revision)
	}
	if len(watchcheck.Jumps(r.revision, t.Load.First)) > 0 {
		t.Failf("%s: from revision %d to %d, between two bursts", needlessJump, r.revision, t.Load.First)
	}

	c := &crowd{Trial: t, seed: r.Seed + uint64(n)}
	defer c.close()
	c.start(r.Crowd)
	ledger := t.StartLedger()
	defer ledger.Halt()
	t.Run(warmUp)
	ledger.AwaitCommit()
	if r.breaking != nil {
		t.Must(r.breaking(t))
	}

	before := postmasters(t)
	s := &schedule{Trial: t, renew: c.Renew, began: time.Now(), primary: t.A, ended: map[string]time.Time{}}
	t.Attempt(func() {
		s.run(burst)
		s.arm()
		t.Run(coolDown)
		if onlyOne(burst) {
			t.PauseAtMost(began, onePauseAtMost)
		}
		ledger.AwaitCommit()
		c.lookBack()
	})
	c.halt()
	ledger.Halt()

	whole := t.Finish()
	s.checkUnverified(before)
	for _, line := range r.logs.alarms(t) {
		t.Failf("%s", line)
	}
	if whole {
		ledger.Check()
		r.countEpochs(t, burst, epoch)
		t.Must(r.meter.sample(t))
		t.Must(r.clean(t))
	}
}

// onlyOne reports whether a burst is a single failure, for which the downtime is limited. There is
// no limit for two at once, for failures of all hosts, or for flapping links.
func onlyOne(b Burst) bool {
	return len(b) == 1 && b[0].Target != everything && b[0].Target != bothData && !b[0].flaps()
}

// flaps reports whether the fault makes the network flap.
func (f Fault) flaps() bool { return f.Kind == flap || f.Kind == "lose-packets" }

// epochsOf is how many epochs a fault may cause at most: one when it strikes, one when it ends, and
// for each a switchover because the new primary is the less suitable one. More means that a role
// flaps. epochsOfLong is for faults in which the network comes and goes.
const epochsOf, epochsOfLong = 4, 14

func (r *runner) countEpochs(t *lab.Trial, burst Burst, from uint64) {
	most := uint64(epochsOf)
	for _, f := range burst {
		if f.flaps() {
			most += epochsOfLong
		} else {
			most += epochsOf
		}
	}
	now := t.Epoch(t.A) // both data nodes know it
	if now < from || now > from+most {
		t.Failf("the epoch went from %d to %d, want an increase of at most %d: the role flaps", from, now, most)
	}
	r.sum.Epochs += int(now - from)
}

// clean deletes the burst's keys and compacts their history, so that a long run doesn't fill the
// disks.
func (r *runner) clean(t *lab.Trial) error {
	ctx, cancel := context.WithTimeout(t.Context(), cleanWithin)
	defer cancel()
	client := t.Clients[lab.VIP]
	resp, err := client.Delete(ctx, t.Load.Prefix, clientv3.WithPrefix())
	if err != nil {
		return fmt.Errorf("remove the keys of the burst: %w", err)
	}
	r.revision = resp.Header.Revision
	_, err = client.Compact(ctx, r.revision)
	return err
}
