package overview

import (
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// needNetwork are the checks that a server fails when it is cut off.
var needNetwork = []health.Code{
	healthcode.MemberUnreachable, healthcode.KubernetesUnreachable, healthcode.APIServerUnreachable,
	healthcode.NodeNotReady, healthcode.ListenAddressAbsent, healthcode.PowerSwitchTrouble, healthcode.TakeoverBlocked,
	healthcode.BackupBehind, healthcode.AlarmsFailing,
}

// lacksCarrier reports whether the link of a virtual address is down on the server.
func (v view) lacksCarrier(server string) bool {
	return v.Get(healthcode.AddressTrouble, server).Get(healthcode.NoCarrier)
}

// followsFromCarrier reports whether the observer's own lost carrier explains the condition. If the
// observer still reaches a member, it has another link, and the condition may have another cause.
func (v view) followsFromCarrier(c health.Condition) bool {
	if !slices.Contains(needNetwork, c.Code) || !v.lacksCarrier(c.Observer) {
		return false
	}

	isReached := func(m Member) bool { return m.Name != c.Observer && !v.isAway(m.Name) }
	return !slices.ContainsFunc(v.Members, isReached)
}

// carrierFirst moves a lost carrier before the other root causes, except for those of an outage.
func carrierFirst(roots health.Report, groups map[string]health.Report) {
	rank := func(root health.Condition) int {
		switch {
		case groups[root.Key()][0].Impact.IsOutage():
			return 0
		case root.Get(healthcode.NoCarrier):
			return 1
		}
		return 2
	}
	slices.SortStableFunc(roots, func(a, b health.Condition) int { return rank(a) - rank(b) })
}
