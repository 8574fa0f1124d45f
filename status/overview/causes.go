package overview

import (
	"cmp"
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	"kineshim/status/words"
)

// causes groups the failing conditions by root cause. The report's order puts the worst first.
func (v view) causes(said lines) (problems, notices []Cause) {
	var roots health.Report
	groups := map[string]health.Report{}
	for _, c := range v.Where(health.Condition.Fails) {
		root := v.root(c)
		if groups[root.Key()] == nil {
			roots = append(roots, root)
		}
		groups[root.Key()] = append(groups[root.Key()], c)
	}
	carrierFirst(roots, groups)

	for _, root := range roots {
		group := groups[root.Key()]
		cause := describe(root, group, said)
		cause.Do, cause.Fallbacks = splitSteps(slices.Concat(group, v.Problems()), said.fresh(v.steps(root, group)...))
		if group[0].Impact == health.Notice {
			notices = append(notices, cause)
		} else {
			problems = append(problems, cause)
		}
	}
	if doubts := words.Doubts(v.Report); len(doubts) > 0 && len(problems) == 0 {
		problems = append(problems, Cause{State: Unknown, Summary: "Some checks have no result yet.", Details: doubts})
	}
	return problems, notices
}

// root follows a failing condition to its first cause.
func (v view) root(c health.Condition) health.Condition {
	for range v.Report { // a later release's report could have a cycle
		parents := v.parents(c).Where(health.Condition.Fails)
		if len(parents) == 0 {
			break
		}
		c = parents[0]
	}
	return c
}

// parents returns the conditions whose failure would explain c, the most likely first.
func (v view) parents(c health.Condition) (all health.Report) {
	if c.Get(healthcode.SiteUnreachable) {
		return nil
	}
	if c.Code == healthcode.MemberUnreachable && healthcode.IsSiteUnreachable(v.Report) {
		return health.Report{v.Get(health.DatastoreUnavailable, "")}
	}
	if v.followsFromCarrier(c) {
		return health.Report{v.Get(healthcode.AddressTrouble, c.Observer)}
	}

	if c.ImpliedBy != "" {
		others := v.Where(func(o health.Condition) bool { return o.Code == c.ImpliedBy })
		return append(health.Report{v.Get(c.ImpliedBy, c.Subject)}, others...)
	}
	switch c.Code {
	case health.DatastoreUnavailable, health.FailoverNotArmed:
		causes := v.Problems().Where(func(o health.Condition) bool { return healthcode.Lookup(o.Code).Explains })
		if c.Code == health.DatastoreUnavailable && len(causes) > 1 { // a pause alone causes no outage
			return causes.Where(func(o health.Condition) bool { return o.Code != healthcode.FailoverPaused })
		}
		return causes
	case healthcode.MemberUnreachable: // two of them are one cause: there is no majority
		first := v.Problems().Where(func(o health.Condition) bool { return o.Code == c.Code })
		if v.fails("", health.DatastoreUnavailable) && len(first) > 1 && first[0].Subject != c.Subject {
			return first
		}
	case healthcode.AddressNotHeld:
		return health.Report{v.Get(healthcode.AddressTrouble, c.Subject)}
	case healthcode.NodeNotReady:
		return health.Report{v.Get(healthcode.KubernetesUnreachable, c.Subject)}
	case healthcode.TakeoverBlocked:
		return health.Report{v.Get(healthcode.MemberUnreachable, v.witness())}
	case healthcode.AddressWithoutNode:
		return health.Report{v.Get(healthcode.NodeNotReady, v.Primary)}
	case healthcode.PodsWaiting, healthcode.PodsPending, healthcode.PodsPinned, healthcode.VolumeSingleCopy:
		for _, code := range []health.Code{healthcode.NodeNotReady, healthcode.MemberUnreachable} {
			for _, server := range v.servers() {
				all = append(all, v.Get(code, server))
			}
		}
	}
	return all
}

// mayObstruct is true for what keeps a server from serving, or from running pods.
func mayObstruct(c health.Condition) bool {
	check := healthcode.Lookup(c.Code)
	isAboutPods := check.Alarm == healthcode.Lookup(healthcode.PodsPending).Alarm
	return c.Impact != health.Notice && (check.Explains || isAboutPods || c.Code == healthcode.AddressNotHeld)
}

// describe returns a cause without its steps.
func describe(root health.Condition, group health.Report, said lines) Cause {
	cause := Cause{State: Warn, Summary: sentence(root), Details: said.fresh(root.Details...), Codes: group.Keys()}
	switch worst := group[0].Impact; {
	case worst.IsOutage():
		cause.State = Bad
	case worst == health.Notice:
		cause.State = Unused
	}
	cause.MayObstruct = slices.ContainsFunc(group, mayObstruct)
	said.fresh(cause.Summary)
	for _, c := range group {
		switch {
		case c.Code == health.FailoverNotArmed: // Overview.Failover says it
		case c.ImpliedBy != "" || c.Code == health.DatastoreUnavailable || c.Code == healthcode.NodeNotReady:
			cause.Details = append(cause.Details, said.fresh(sentence(c))...)
		case c.Code == root.Code && c.Subject != root.Subject:
			cause.Summary += " " + c.Summary
		default:
			cause.Consequences = append(cause.Consequences, said.fresh(sentence(c))...)
		}
		cause.Details = append(cause.Details, said.fresh(c.Details...)...)
	}
	return cause
}

func sentence(c health.Condition) string {
	if c.Code == health.FailoverNotArmed {
		return "The standby can't take over."
	}
	return cmp.Or(c.Effect, c.Summary)
}

// steps returns first what brings applications back without a repair, and then the repair.
func (v view) steps(root health.Condition, group health.Report) []string {
	if root.Get(healthcode.NoCarrier) { // the symptoms' own steps can wait until the link is back
		return slices.Concat(root.Remedy, group.Get(health.DatastoreUnavailable, "").Remedy)
	}

	var first, repairs, last []string
	for _, c := range slices.DeleteFunc(group.Problems(), appstatus.HasPlan) {
		switch c.Code {
		case healthcode.AddressWithoutNode:
			first = append(first, c.Remedy...)
		case healthcode.MemberUnreachable:
			repairs = append(repairs, c.Remedy...)
		case healthcode.NodeNotReady, healthcode.TakeoverBlocked: // the root's remedy covers them
		default:
			last = append(last, c.Remedy...)
		}
	}

	if !appstatus.HasPlan(root) {
		first = append(first, root.Remedy...)
	}
	all := slices.Concat(first, repairs)
	if plan := group.Get(health.DatastoreUnavailable, "").Remedy; len(plan) > 0 {
		// An outage's plan has the steps of all its causes, and its order matters.
		isInPlan := func(step string) bool { return slices.Contains(plan, step) }
		return append(slices.DeleteFunc(append(all, last...), isInPlan), plan...)
	}

	for _, c := range v.Problems() { // FailoverNotArmed repeats the steps of all its causes
		if healthcode.Lookup(c.Code).Explains {
			last = slices.DeleteFunc(last, func(step string) bool { return slices.Contains(c.Remedy, step) })
		}
	}
	return append(all, last...)
}

// splitSteps sets the fallbacks apart, unless no other step is left. A step that any of the conditions
// needs is none.
func splitSteps(conditions health.Report, steps []string) (do, fallbacks []string) {
	for _, step := range steps {
		isNeeded := slices.ContainsFunc(conditions, func(c health.Condition) bool { return slices.Contains(c.Steps(), step) })
		if isNeeded {
			do = append(do, step)
		} else {
			fallbacks = append(fallbacks, step)
		}
	}

	if len(do) == 0 {
		return fallbacks, nil
	}
	return do, fallbacks
}

// lines are those that the overview already has.
type lines map[string]bool

// fresh adds the lines, and returns those that are new.
func (l lines) fresh(all ...string) (added []string) {
	for _, line := range all {
		if !l[line] {
			l[line] = true
			added = append(added, line)
		}
	}
	return added
}
