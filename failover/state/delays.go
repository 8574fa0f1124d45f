package state

import (
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record"
)

// delays times each decide.Delay. Unlike the ages that the rules use, it leaves out the time for which a
// member was down.
type delays struct {
	since      [decide.NumDelays]time.Time
	standbyLSN record.LSN
}

func (d *delays) note(in *decide.Input, standbyLSN record.LSN, now time.Time) {
	if standbyLSN != d.standbyLSN {
		d.standbyLSN = standbyLSN
		d.since[decide.StandbyWAL] = time.Time{}
	}

	for i, late := range in.Delays() {
		if !late {
			d.since[i] = time.Time{}
		} else if d.since[i].IsZero() {
			d.since[i] = now
		}
	}
}

func (d *delays) input(now time.Time) (lasted [decide.NumDelays]time.Duration) {
	for i, since := range d.since {
		lasted[i] = Since(now, since)
	}
	return lasted
}
