package doctor

import (
	"fmt"
	"time"

	"kineshim/doctor/finding"
	"kineshim/doctor/probe"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

const clocksCheck = "clocks"

// maxApart is the tolerated difference between two clocks. Certificates are backdated by an hour,
// so larger differences do no harm there, but make it hard to compare two machines' logs.
const maxApart = 5 * time.Second

// checkClocks checks this machine's clock, and compares it with those of the members that
// responded.
func (n *node) checkClocks(clock probe.Clock, all []reached) health.Report {
	f := finding.Group{Check: clocksCheck}
	switch yes, maxError, err := clock.Synchronized(); {
	case err != nil:
		f.Unsure("timedatectl", "the kernel doesn't report whether its clock is synchronized: %v", err)
	case !yes:
		f.Warn(healthcode.ClockWrong, "timedatectl set-ntp true, or install chrony",
			"this machine's clock is not synchronized")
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
	f.Warn(healthcode.ClockWrong,
		fmt.Sprintf("find out which of the two is wrong: timedatectl, here and on %s", r.member.name), "%s", text)
}

// clockOffset describes which clock is ahead.
func clockOffset(ahead time.Duration) string {
	if ahead < 0 {
		return formatDuration(-ahead) + " behind this one"
	}
	return formatDuration(ahead) + " ahead of this one"
}
