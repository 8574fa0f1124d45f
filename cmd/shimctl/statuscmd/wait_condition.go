package statuscmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/words"
)

// The kinds of conditions, as --for names them.
const (
	untilArmed     = "armed"
	untilAvailable = "available"
	untilHealthy   = "healthy"
	untilPrimary   = "primary"
)

const conditionNames = "armed, available, healthy or primary=NODE"

const (
	// armedFor is how long failover must stay armed. A node that has just started reports its old
	// copy of the cluster record until the Raft leader has updated it.
	armedFor = time.Second
	// confirmGrace is how long after the timeout a condition that holds may still be confirmed.
	confirmGrace = 2 * armedFor
)

// condition is what shimctl wait waits for, and the value of its flag --for.
type condition struct {
	kind string
	node string // for untilPrimary
	// ignoreRestarts lets a cluster count as healthy although PostgreSQL needs a restart.
	ignoreRestarts bool
	// ignoreMaintenance accepts the maintenance of the server that answers, but not of the other one.
	ignoreMaintenance bool
	// ignore, if not nil, selects further conditions that don't count.
	ignore func(health.Condition) bool
}

// String, Set and Type implement pflag.Value.
func (c *condition) String() string { return strings.TrimSuffix(c.kind+"="+c.node, "=") }

func (c *condition) Set(s string) error {
	kind, node, _ := strings.Cut(s, "=")
	if s != untilArmed && s != untilAvailable && s != untilHealthy && (kind != untilPrimary || node == "") {
		return fmt.Errorf("unknown condition %q: %s", s, conditionNames)
	}
	c.kind, c.node = kind, node
	return nil
}

func (c *condition) Type() string { return "armed|available|primary=NODE" }

func (c *condition) describe() string {
	switch c.kind {
	case untilAvailable:
		return "the datastore is available"
	case untilHealthy:
		return "the cluster is healthy"
	case untilPrimary:
		return c.node + " is the primary"
	}
	return "automatic failover is armed"
}

// reached returns the message for a condition that holds.
func (c *condition) reached(st *proto.StatusResponse) string {
	if c.kind == untilHealthy && !checks.Report(st).Healthy() {
		return "The cluster is healthy, except for what was to be ignored."
	}

	text := c.describe() + "."
	if c.kind == untilPrimary {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// check returns an error if the condition can never hold in this cluster.
func (c *condition) check(st *proto.StatusResponse) error {
	if c.kind != untilPrimary {
		return nil
	}
	var names []string
	for _, n := range st.GetNodes() {
		if n.GetRole() != "data" {
			continue
		}
		if n.GetName() == c.node {
			return nil
		}
		names = append(names, n.GetName())
	}
	return fmt.Errorf("%q is not a data node of this cluster: use %s", c.node, strings.Join(names, " or "))
}

// joinReasons puts reasons on one line. Some are whole sentences.
func joinReasons(reasons []string) string {
	var clauses []string
	for _, reason := range reasons {
		clauses = append(clauses, strings.TrimSuffix(reason, "."))
	}
	return strings.Join(clauses, "; ")
}

// unmet returns why the status doesn't satisfy the condition; "" if it does.
func (c *condition) unmet(st *proto.StatusResponse) string {
	report := checks.Report(st)
	if c.ignoreRestarts {
		report = healthcode.WithoutPendingRestarts(report)
	}
	if c.ignoreMaintenance && report.Get(healthcode.MaintenanceOn, st.GetNode()).Fails() {
		report = report.Where(func(one health.Condition) bool {
			isExpected := one.Code == healthcode.MaintenanceOn || (one.Code == healthcode.NodeUnschedulable && !one.Fails())
			return !isExpected || one.Subject != st.GetNode()
		})
	}
	if c.ignore != nil {
		report = report.Where(func(one health.Condition) bool { return !c.ignore(one) })
	}

	reasons := joinReasons(report.Why())
	for _, n := range st.GetNodes() {
		if p := n.GetState().GetProgress(); n.GetReachable() && p.GetTotalBytes() > 0 {
			reasons += fmt.Sprintf(" (%s on %s: %d%%)", p.GetWhat(), n.GetName(), 100*p.GetDoneBytes()/p.GetTotalBytes())
		}
	}

	isUnavailable := !report.Available() || !st.GetServing()
	switch {
	case isUnavailable && reasons == "":
		return "the datastore is unavailable"
	case isUnavailable:
		return "the datastore is unavailable: " + reasons
	case c.needsAll() && !report.Armed():
		return cmp.Or(reasons, "failover is not armed")
	case c.kind == untilHealthy && !report.Healthy():
		problems := slices.Concat(report.Why(), report.Warnings(), words.Doubts(report))
		return "the cluster isn't healthy: " + joinReasons(problems)
	case c.kind == untilPrimary && st.GetPrimary() != c.node:
		return st.GetPrimary() + " is the primary"
	}
	for _, n := range c.dependsOn(st) {
		switch s := n.GetState(); {
		case s.GetLeaving():
			return n.GetName() + " is stopping"
		case s != nil && s.GetEpoch() != st.GetEpoch(), n.GetName() == st.GetPrimary() && !s.GetGateOpen():
			return "the primary is changing"
		}
	}
	return ""
}

// needsAll reports whether the condition includes that failover is armed.
func (c *condition) needsAll() bool { return c.kind == untilArmed || c.kind == untilHealthy }

// dependsOn returns the members that must be running for the condition to hold.
func (c *condition) dependsOn(st *proto.StatusResponse) (members []*proto.NodeStatus) {
	for _, n := range st.GetNodes() {
		if c.needsAll() || n.GetName() == st.GetPrimary() {
			members = append(members, n)
		}
	}
	return members
}

// conditionWatch decides from successive statuses whether a condition holds. A single status can be
// stale, because a node needs a moment to notice that another member has stopped. So every member
// that the condition depends on must respond again after the condition was first seen.
type conditionWatch struct {
	until condition
	// since is when the condition began to hold, with these processes; zero: it doesn't hold.
	since     time.Time
	processes string
}

func (w *conditionWatch) reset() { w.since = time.Time{} }

// grace returns by how much the timeout is extended at the moment.
func (w *conditionWatch) grace() time.Duration {
	if w.since.IsZero() {
		return 0
	}
	return confirmGrace
}

// observe takes a status, with the times of its request and response. It returns why the wait must
// continue; "" if it is over.
func (w *conditionWatch) observe(st *proto.StatusResponse, asked, answered time.Time) string {
	if why := w.until.unmet(st); why != "" {
		w.reset()
		return why
	}
	members := w.until.dependsOn(st)
	processes := fmt.Sprint(st.GetEpoch())
	for _, n := range members {
		processes += " " + n.GetState().GetInstance()
	}
	if w.since.IsZero() || processes != w.processes {
		w.since, w.processes = answered, processes
	}
	held := asked.Sub(w.since)
	for _, n := range members {
		if !n.GetSelf() && (n.GetHeardMs() < 0 || n.GetHeardMs() >= held.Milliseconds()) {
			return "no recent response from " + n.GetName()
		}
	}
	if w.until.needsAll() && held < armedFor {
		return "confirming that failover stays armed"
	}
	return ""
}
