package doctor

import (
	"fmt"
	"time"

	"kineshim/doctor/finding"
	"kineshim/doctor/probe"
)

const clocksCheck = "clocks"

// maxApart is the tolerated difference between two clocks. Certificates are backdated by an hour,
// so larger differences do no harm there, but make it hard to compare two machines' logs.
const maxApart = 5 * time.Second

// whyClocks is part of every finding about a wrong clock.
const whyClocks = "this matters for certificates, and for comparing logs; " +
	"failover and the cluster's data don't depend on clocks"

// checkClocks checks this machine's clock, and compares it with those of the members that
// responded.
func (n *node) checkClocks(clock probe.Clock, all []reached) []finding.Finding {
	f := finding.Group{Check: clocksCheck}
	switch yes, maxError, err := clock.Synchronized(); {
	case err != nil:
		f.Warn("timedatectl", "the kernel doesn't report whether its clock is synchronized: %v", err)
	case !yes:
		f.Warn("timedatectl set-ntp true, or install chrony", "this machine's clock is not synchronized; %s", whyClocks)
	default:
		f.OK("this machine's clock is synchronized to within %s", formatDuration(maxError))
	}
	for _, r := range all {
		if r.asked && r.askErr == nil {
			n.evaluateClock(&f, r)
		}
	}
	return f.All
}

func (n *node) evaluateClock(f *finding.Group, r reached) {
	a := r.answer
	within := a.Answered.Sub(a.Asked) / 2
	ahead := a.Clock.Sub(a.Asked.Add(within))
	text := fmt.Sprintf("the clock of %s is %s (within %s)", r.member.name, clockOffset(ahead), formatDuration(within))
	if ahead.Abs() <= maxApart+within {
		f.OK("%s", text)
		return
	}
	f.Warn(fmt.Sprintf("find out which of the two is wrong: timedatectl, here and on %s", r.member.name),
		"%s; %s", text, whyClocks)
}

// clockOffset describes which clock is ahead.
func clockOffset(ahead time.Duration) string {
	if ahead < 0 {
		return formatDuration(-ahead) + " behind this one"
	}
	return formatDuration(ahead) + " ahead of this one"
}
