package sim

import (
	"errors"
	"time"

	"kineshim/failover/decide"
)

// actionRunner carries out one action at a time; see failover's action_runner.go.
type actionRunner struct {
	job      *job // under way; nil: none
	last     decide.Step
	failures int
	notUntil time.Duration
}

// job is one action under way.
type job struct {
	*task
	k          *kine
	runner     *actionRunner
	step       decide.Step
	deadline   time.Duration // 0: none
	onPostgres bool          // it fails when PostgreSQL ends
}

const (
	retryFirst, retryMax = 50 * ms, 5 * time.Second
	againAfter           = 25 * ms
)

// action is how an action is carried out, and how long it may take; 0: as long as it needs.
type action struct {
	perform func(*job)
	limit   time.Duration
}

var actions map[decide.Action]action

func init() {
	actions = map[decide.Action]action{
		decide.InitDB: {(*job).initDB, 0}, decide.Start: {(*job).start, 0}, decide.Stop: {(*job).stop, 0},
		decide.Freeze: {(*job).freeze, 10 * time.Second}, decide.Follow: {(*job).follow, 10 * time.Second},
		decide.Rewind: {(*job).rebuild, 0}, decide.Clone: {(*job).rebuild, 0}, decide.Adopt: {(*job).adopt, 0},
		decide.Promote: {(*job).promote, time.Minute}, decide.OpenSession: {(*job).openSession, 30 * time.Second},
		decide.CommitEpoch: {(*job).commitEpoch, 0}, decide.StartEngine: {(*job).startEngine, 10 * time.Minute},
		decide.Drain: {(*job).drain, drainRequests + 2*time.Second}, decide.StopWrites: {(*job).stopWrites, 0},
		decide.ConnectSolo: {(*job).connectSolo, 10 * time.Second}, decide.DisconnectSolo: {(*job).disconnectSolo, 10 * time.Second},
		decide.ProveSync: {(*job).proveSync, 5 * time.Second}, decide.EnsureSlot: {(*job).ensureSlot, 10 * time.Second},
		decide.DropStale: {(*job).dropStale, 10 * time.Second}, decide.CheckTail: {(*job).checkTail, 10 * time.Minute},
		decide.Propose: {(*job).proposeCommand, 0}, decide.Settle: {(*job).settle, 0},
		decide.HandOver: {(*job).handOver, 3 * time.Second},
	}
}

func (l *actionRunner) offer(k *kine, s decide.Step) {
	now := k.now()
	if j := l.job; j != nil {
		switch {
		case s.Action != j.step.Action && decide.Preempts(s.Action, j.step.Action):
			j.finish(errNotNow)
		case j.deadline != 0 && now > j.deadline:
			j.finish(errTimeout)
		}
		return
	}
	if s.Action == decide.None {
		return
	}
	if s.Action != l.last.Action || s.Rule != l.last.Rule {
		l.failures, l.notUntil = 0, 0
	}
	if now < l.notUntil {
		return
	}
	if s.Action != l.last.Action || s.Why != l.last.Why || l.failures == 0 {
		k.w.say(k.id, "%s %s%s [%s]  (%s)", s.Action, s.Command.Kind, s.To, s.Rule, s.Why)
	}
	a := actions[s.Action]
	j := &job{k: k, runner: l, step: s}
	if a.limit != 0 {
		j.deadline = now + a.limit
	}
	l.job, l.last = j, s
	k.p.run(func(t *task) {
		j.task = t
		a.perform(j)
		j.finish(nil)
	})
}

// finish ends the job, once, and what it does.
func (j *job) finish(err error) {
	k, l := j.k, j.runner
	if l.job != j {
		return
	}
	l.job = nil
	j.end()
	switch now := k.now(); {
	case err == nil:
		l.failures, l.notUntil = 0, now+againAfter
	case errors.Is(err, errNotNow):
		l.notUntil = now + retryFirst
	default:
		l.failures++
		k.w.say(k.id, "%s is not done: %v", j.step.Action, err)
		l.notUntil = now + min(retryMax, retryFirst<<min(l.failures, 10))
	}
	k.wake()
}

// fail ends the job as t.Fatal ends a test. need does unless something is so.
func (j *job) fail(err error) {
	j.finish(err)
	panic(ended{})
}

func (j *job) need(is bool, err error) {
	if !is {
		j.fail(err)
	}
}

// ask has PostgreSQL do something, as a primary or as a standby, which takes about d. If PostgreSQL
// ends or has the other role, the job fails.
func (j *job) ask(primary bool, d time.Duration, do func()) {
	pg, done := j.k.pg, false
	j.need(pg.p.up, errDown)
	j.onPostgres = true
	j.wait(0, func(wake func()) {
		pg.p.after(j.k.w.about(d), func() {
			if done = !j.over && pg.primary == primary; done {
				do()
			}
			wake()
		})
	})
	j.need(done, errRole)
}

func (j *job) query(do func()) { j.ask(true, queryTakes, do) }

// poll asks a primary every so often, until something is so.
func (j *job) poll(every time.Duration, is func() bool) {
	for so := false; !so; {
		j.ask(true, every, func() { so = is() })
	}
}
