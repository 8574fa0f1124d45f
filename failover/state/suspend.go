package state

import "time"

// shortestSuspend is the least difference between the clocks that counts as a suspend. They aren't read
// at the same moment.
const shortestSuspend = 50 * time.Millisecond

// suspends detects that the machine was suspended, which stops the clock of Env.Now.
type suspends struct {
	// bootedAt is the time of the boot by that clock. Each suspend makes it earlier.
	bootedAt time.Time
	// resumedAt is when the last suspend was noticed.
	resumedAt time.Time
}

func (s *suspends) note(now time.Time, uptime time.Duration) {
	bootedAt := now.Add(-uptime)
	if bootedAt.Sub(s.bootedAt).Abs() > shortestSuspend {
		s.bootedAt, s.resumedAt = bootedAt, now
	}
}

// PositionAge returns how long ago the WAL position was read. That is unknown until the first
// observation since PostgreSQL's start, and since a suspend.
//
// Otherwise: node2 acknowledges a write, and is suspended before its next observation. node1 restarts
// without that write. node2 resumes, and its old position seems to have been read after that restart.
func (s *State) PositionAge(now time.Time) (age time.Duration, known bool) {
	return now.Sub(s.Run.ObsBegan), s.Run.ObsBegan.After(s.suspends.resumedAt)
}
