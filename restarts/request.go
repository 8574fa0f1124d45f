package restarts

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

// AcknowledgeWithin is how long a request waits for both servers, whose timers run every minute.
const AcknowledgeWithin = 5 * time.Minute

// Request is a rolling restart with its progress. It is a stored format. The zero value is none.
type Request struct {
	ID      string    `json:"id"`
	Cluster string    `json:"cluster"`
	By      string    `json:"by"`
	Asked   time.Time `json:"asked"`
	// Unattended means that the update window has asked. Each server then chooses its own action.
	Unattended bool `json:"unattended,omitempty"`
	// Patience limits each wait: for health before a turn, and for the server's return.
	Patience time.Duration `json:"patience"`
	Turns    [2]Turn       `json:"turns"`

	// No turn begins once either of these has a reason. Only Stopped without Canceled is a problem.
	Stopped  string `json:"stopped,omitempty"`
	Canceled string `json:"canceled,omitempty"`
}

// Turn is one server's part. Only that server changes it.
type Turn struct {
	Server string `json:"server"`
	Action Action `json:"action"`
	// Instance and BootID identify what is to be restarted. The server adds BootID when it acknowledges.
	Instance string `json:"instance"`
	BootID   string `json:"bootID,omitempty"`
	Phase    Phase  `json:"phase"`
	// Waiting is what the server is waiting for. While it has any, the other one doesn't begin either.
	Waiting string `json:"waiting,omitempty"`
}

// Phase is the progress of a Turn.
type Phase string

const (
	Asked        Phase = "asked"
	Acknowledged Phase = "acknowledged"
	// Begun means that the server may be down, or about to go down.
	Begun Phase = "begun"
	// Back means that it has restarted, and that the cluster was healthy afterwards.
	Back Phase = "back"
	// Skipped means that the update window has found nothing to do on it.
	Skipped Phase = "skipped"
)

// NewRequest returns a request that begins with the standby.
func NewRequest(id, by string, action Action, patience time.Duration, v View) Request {
	q := Request{ID: id, Cluster: v.Cluster, By: by, Asked: time.Now(), Patience: patience}
	for i, server := range []string{v.Standby, v.Primary} {
		q.Turns[i] = Turn{Server: server, Action: action, Instance: v.Instances[server], Phase: Asked}
	}
	return q
}

func (t Turn) isOver() bool { return t.Phase == Back || t.Phase == Skipped }

// hasRestarted reports whether the server, which has this view, has a new ID.
func (t Turn) hasRestarted(v View) bool {
	if t.Action == Reboot {
		return v.BootID != t.BootID
	}
	return v.Instances[v.Self] != t.Instance
}

// find returns the first turn in a phase.
func (q Request) find(phase Phase) (Turn, bool) {
	for _, t := range q.Turns {
		if t.Phase == phase {
			return t, true
		}
	}
	return Turn{}, false
}

func (q Request) has(phase Phase) bool {
	_, found := q.find(phase)
	return found
}

// Succeeded reports whether both turns are over.
func (q Request) Succeeded() bool { return q.Turns[0].isOver() && q.Turns[1].isOver() }

// Failed reports whether it has stopped at a problem that still needs an operator.
func (q Request) Failed() bool { return q.Stopped != "" && q.Canceled == "" && !q.Succeeded() }

// isOpen reports whether turns may still begin.
func (q Request) isOpen() bool {
	return q.ID != "" && q.Stopped == "" && q.Canceled == "" && !q.Succeeded()
}

func (q Request) isVoid() bool { return q.has(Asked) && time.Since(q.Asked).Abs() > AcknowledgeWithin }

// InProgress reports whether a server is restarting for it, or may still begin to.
func (q Request) InProgress() bool {
	mayBegin := q.isOpen() && !q.isVoid()
	return mayBegin || q.has(Begun)
}

// Ignores reports whether a condition doesn't count as a problem before a turn, or after it.
func (q Request) Ignores(c health.Condition) bool {
	switch {
	case healthcode.Lookup(c.Code).Unit == healthcode.RestartUnit:
		return true
	case !c.Fails():
		return false
	case c.Code == healthcode.RestartNeeded, q.excusesBackup(c):
		return true
	case c.Code == healthcode.PartLeftOut: // it would block the upgrade that fixes it
		return true
	case c.Code == healthcode.KeysNearLimit, c.Code == healthcode.CompactionMissing: // their remedies need a restart
		return true
	case c.Code == healthcode.DatabaseRefused: // one application's bug must not stop the servers' updates
		return true
	}

	return slices.ContainsFunc(q.Turns[:], func(t Turn) bool {
		return t.Server == c.Subject && !t.isOver() && t.Action.cures(c)
	})
}

// next returns the first turn that isn't over, or else the last one.
func (q Request) next() Turn {
	if q.Turns[0].isOver() {
		return q.Turns[1]
	}
	return q.Turns[0]
}

// Progress says what an unfinished request is waiting for.
func (q Request) Progress() string {
	if t, found := q.find(Asked); found {
		return t.Server + " hasn't acknowledged the request"
	}

	t := q.next()
	if t.Phase == Begun {
		return fmt.Sprintf("%s isn't back: %s", t.Server, cmp.Or(t.Waiting, "it has begun to "+t.Action.Verb()))
	}
	if why := cmp.Or(t.Waiting, q.Turns[0].Waiting, q.Turns[1].Waiting); why != "" {
		return t.Server + " can't begin: " + why
	}
	return t.Server + " hasn't begun"
}

// Condition returns the result of RestartStopped, whose parameters describe the request in any case.
func (q Request) Condition() health.Condition {
	if q.Failed() {
		return health.Fail(healthcode.RestartStopped, "", q.stopped())
	}

	c := health.Pass(healthcode.RestartStopped, "")
	if q.ID == "" {
		return c
	}

	state := observed.RollingRestart{Asked: q.Asked, By: q.By}
	switch {
	case q.InProgress():
		state.InProgress, state.Canceled = true, q.Canceled != ""
		state.Reason = q.Progress()
	case !q.Succeeded():
		state.Canceled = true
		state.Reason = cmp.Or(q.Canceled, q.Progress())
	}
	c.Params = state
	return c
}

func (q Request) stopped() observed.StoppedRestart {
	begun, _ := q.find(Begun)
	asked, _ := q.find(Asked)
	return observed.StoppedRestart{
		Asked: q.Asked, By: q.By, Reason: q.Stopped,
		Restarting: begun.Server, HasReported: begun.Waiting != "", Silent: asked.Server,
		ByHand: wordings[begun.Action].byHand, Command: q.next().Action.command(),
	}
}
