package lab

import (
	"context"
	"fmt"
	"strings"
	"time"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/internal/config"
	"kineshim/proto"
	"kineshim/testkit/wait"
)

// Timeouts, far above what the cluster needs.
const (
	armWithin   = 90 * time.Second                           // may include a clone
	serveWithin = 20*time.Second + config.DefaultRestartWait // a restarted node may wait for the other
	writeWithin = 20 * time.Second
)

// These limit the longest time without an acknowledged write. The targets are much lower; the
// limits hold on a busy machine too.
const (
	failoverAtMost  = 10 * time.Second
	stallAtMost     = 5 * time.Second // a standby lost, a switchover
	unnoticedAtMost = 1500 * time.Millisecond
	// probedAtMost is for failures that only the write probe finds: 3 s of failed attempts, each up
	// to 2 s long, and the promotion.
	probedAtMost = 15 * time.Second
)

// These durations are part of the experiments.
const (
	// aWhile is how long a failure lasts before it is healed.
	aWhile = 4 * time.Second
	// severalLeases is long compared with every lease and promise in the cluster.
	severalLeases = 8 * time.Second
)

// Until waits until check finds nothing wrong.
func (t *Trial) Until(what string, within time.Duration, check func(context.Context) string) {
	ctx, cancel := context.WithTimeout(t.ctx, within)
	defer cancel()
	t.Must(wait.Until(ctx, what, func() string { return check(ctx) }))
}

// untilTrue waits until a condition holds.
func (t *Trial) untilTrue(what string, within time.Duration, so func() bool) {
	t.Until(what, within, func(context.Context) string {
		if so() {
			return ""
		}
		return "not yet"
	})
}

// untilStatus waits until check finds nothing wrong with a node's status.
func (t *Trial) untilStatus(via, what string, within time.Duration, check cluster.Check) {
	ctx, cancel := context.WithTimeout(t.ctx, within)
	defer cancel()
	t.Must(t.WaitStatus(ctx, via, what, check))
}

// reports waits until a node's status passes a check.
func (t *Trial) reports(via string, check cluster.Check) {
	t.untilStatus(via, "the status of "+via+" is as expected", serveWithin, check)
}

// status is what the node reports.
func (t *Trial) status(via string) *proto.StatusResponse {
	s, err := t.StatusOf(t.ctx, via)
	t.Must(err)
	return s
}

// state is what the node reports about itself.
func (t *Trial) state(node string) *proto.NodeState { return cluster.Self(t.status(node)) }

// Epoch is the cluster's epoch, as the node knows it.
func (t *Trial) Epoch(via string) uint64 { return t.status(via).GetEpoch() }

// Serves waits until the node's gate is open and a client on its host was served.
func (t *Trial) Serves(node string) {
	t.untilStatus(node, node+" serves", serveWithin, gateClosed)
	t.Writes(node)
}

// gateClosed is why the node that answered doesn't serve; "" if it does.
func gateClosed(s *proto.StatusResponse) string {
	if cluster.Self(s).GetGateOpen() {
		return ""
	}
	return "its gate is closed: " + cluster.Self(s).GetGateReason()
}

// AnyServes waits until any node serves, and returns it.
func (t *Trial) AnyServes() string {
	primary, err := t.WaitPrimary(t.ctx)
	t.Must(err)
	t.Writes(primary)
	return primary
}

// Writes waits until a write through the endpoint that starts after the call is acknowledged.
func (t *Trial) Writes(endpoint string) { t.firstWrite(endpoint, t.Load.Now()) }

// firstWrite waits for the first acknowledged write through the endpoint that began after an
// instant of the load's clock.
func (t *Trial) firstWrite(endpoint string, after int64) audit.Entry {
	ctx, cancel := context.WithTimeout(t.ctx, writeWithin)
	defer cancel()
	e, err := t.Load.WaitWrite(ctx, endpoint, after)
	t.Must(err)
	return e
}

// OnlyServes checks for a while that no other node serves, and then that this one does.
func (t *Trial) OnlyServes(node string, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); t.Run(sampleEvery) {
		if p := t.Primary(t.ctx); p != "" && p != node {
			t.Fatalf("%s serves, not %s", p, node)
		}
	}
	t.Serves(node)
}

// allStop waits until no gate is open.
func (t *Trial) allStop() { t.Until("no node serves", serveWithin, t.Primary) }

// noneServes checks for a while that no gate is open, and that no request that starts after the
// call is answered.
func (t *Trial) noneServes(d time.Duration) {
	t.Logf("from now on, no node may serve")
	from := t.Load.Now()
	for end := time.Now().Add(d); time.Now().Before(end); t.Run(sampleEvery) {
		if p := t.Primary(t.ctx); p != "" {
			t.Fatalf("%s serves, but no node may", p)
		}
	}
	for _, e := range t.Load.Entries() {
		if e.Start >= from && e.Outcome == audit.Acknowledged {
			t.Fatalf("request %d (%s %s through %s) was answered, but no node may serve", e.ID, e.Op, e.Key, e.Endpoint)
		}
	}
}

// Mode waits until the node reports that the record has the mode.
func (t *Trial) Mode(via, mode string) {
	t.untilStatus(via, "the record says "+mode, serveWithin, func(s *proto.StatusResponse) string {
		if s.GetMode() != mode {
			return "mode " + s.GetMode()
		}
		return ""
	})
}

// solo waits until the record says that the primary is alone, and the primary serves.
func (t *Trial) solo(node string) {
	t.Mode(node, "solo")
	t.Serves(node)
}

// Armed waits until an automatic failover would succeed.
func (t *Trial) Armed() {
	ctx, cancel := context.WithTimeout(t.ctx, armWithin)
	defer cancel()
	t.Must(t.WaitArmed(ctx))
}

// armedWith waits until failover is armed, which must not have cost the node its role.
func (t *Trial) armedWith(node string) {
	t.Armed()
	t.OnlyServes(node, t.hold(time.Second, 0))
}

// sameEpoch checks that no node was promoted.
func (t *Trial) sameEpoch(before uint64) {
	if now := t.Epoch(t.A); now != before {
		t.Failf("epoch %d, before %d: there was an unnecessary failover", now, before)
	}
}

// PauseAtMost checks the longest time without an acknowledged write since an instant, allowing for
// the time in which this machine stalled.
func (t *Trial) PauseAtMost(since time.Time, most time.Duration) {
	pause := t.Load.PauseSince(since).Round(time.Millisecond)
	lost := t.stalls.Since(since).Round(time.Millisecond)
	t.Logf("longest time without an acknowledged write: %s; the machine stalled for %s", pause, lost)
	if pause > most+lost {
		t.Failf("no write was acknowledged for %s, the limit is %s", pause, most)
	}
}

// witnessUnnoticed checks that the loss of the witness hasn't delayed writes. The limit is lower on
// loopback, where no disk image slows down commits.
func (t *Trial) witnessUnnoticed(since time.Time) {
	if t.onLoopback() {
		t.PauseAtMost(since, time.Second)
	} else {
		t.PauseAtMost(since, unnoticedAtMost)
	}
}

// standbyDown is how long the primary serves alone before the standby returns.
func (t *Trial) standbyDown() time.Duration { return t.hold(aWhile, 2500*time.Millisecond) }

// quickly polls without a pause, to catch a short moment.
func (t *Trial) quickly(what, via string, holds func(*proto.StatusResponse) bool) {
	for end := time.Now().Add(serveWithin); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if s, err := t.Status(t.ctx, via); err == nil && holds(s) {
			return
		}
	}
	t.Fatalf("not within %s: %s", serveWithin, what)
}

// failsOver breaks A, after which B must take over soon. It returns when it began.
func (t *Trial) failsOver(kind string, lasts, most time.Duration) time.Time {
	began := t.Fault(kind, t.A)
	t.Serves(t.B)
	t.Run(lasts)
	t.PauseAtMost(began, most)
	return began
}

// goesSolo makes A lose the standby. A must keep serving after a short stall, and be armed again
// once the fault is healed.
func (t *Trial) goesSolo(kind, target string, lasts time.Duration) {
	began := t.Fault(kind, target)
	t.Mode(t.A, "solo")
	t.OnlyServes(t.A, lasts)
	t.PauseAtMost(began, stallAtMost)
	t.Heal(kind, target)
	t.armedWith(t.A)
}

// churnAtMost is by how many terms Raft may advance because of one lost link. A voter that gets no
// heartbeats may campaign, but must not do so repeatedly.
const churnAtMost = 2

// changesNothing cuts a link that isn't needed, and heals it.
func (t *Trial) changesNothing(link string) {
	epoch, term := t.Epoch(t.A), t.state(t.A).GetTerm()
	began := t.Fault("cut", link)
	t.OnlyServes(t.A, severalLeases)
	t.Heal("cut", link)
	t.OnlyServes(t.A, aWhile)
	t.PauseAtMost(began, unnoticedAtMost)
	t.sameEpoch(epoch)
	if now := t.state(t.A).GetTerm(); now > term+churnAtMost {
		t.Failf("Raft went from term %d to %d", term, now)
	}
	t.Armed()
}

// says waits until one node's status contains all the words about another's health.
func (t *Trial) says(via, of string, words ...string) {
	t.reports(via, cluster.HealthSays(of, words...))
	t.Logf("%s says of %s: %v", via, of, words)
}

// lacks describes the first of the words that the text doesn't contain, or returns "".
func lacks(text string, words []string) string {
	for _, w := range words {
		if !strings.Contains(text, w) {
			return fmt.Sprintf("%q isn't in %q", w, text)
		}
	}
	return ""
}

// isDown checks for several leases that no node serves, and that the node's status explains why,
// with the given words.
func (t *Trial) isDown(node string, words ...string) {
	t.noneServes(severalLeases)
	s := t.status(node)
	t.Logf("%s says: not armed: %q", node, s.GetNotArmed())
	if len(s.GetNotArmed()) == 0 || s.GetArmed() || s.GetServing() {
		t.Failf("the status of %s does not say why the datastore is unavailable: %v", node, s)
	}
	if why := lacks(strings.Join(s.GetNotArmed(), "; "), words); why != "" {
		t.Failf("the status of %s: %s", node, why)
	}
}

// unarmedFor waits until the node's status contains the words as a reason why failover isn't armed.
// It is for causes that no code distinguishes.
func (t *Trial) unarmedFor(node, words string) {
	t.untilStatus(node, "the status of "+node+" says: "+words, armWithin, func(s *proto.StatusResponse) string {
		return lacks(strings.Join(s.GetNotArmed(), "; "), []string{words})
	})
}
