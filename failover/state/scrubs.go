package state

import (
	"cmp"
	"errors"
	"time"

	"kineshim/failover/postgres"
	"kineshim/internal/damage"
)

const (
	// scrubAfterStart lets k3s start first. A clean stop doesn't show that the disk kept the data, so
	// every start is followed by a scrub.
	scrubAfterStart = 15 * time.Second
	scrubEvery      = 24 * time.Hour
	// scrubRetry is the pause after a scrub that couldn't finish.
	scrubRetry = 5 * time.Second
	// urgentPause, and ten times the scrub's duration, pass before symptoms cause another one. That
	// limits the cost of symptoms that no scrub confirms.
	urgentPause = 10 * time.Second
)

// Scrubs schedules the scrubs, and has the last one's result.
type Scrubs struct {
	// Due is when the next one starts. Urgent: it follows a symptom, or a repair waits for it.
	Due    time.Time
	Urgent bool
	// Started counts them. Finished is the number of the last one that has read everything, or failed.
	Started, Finished uint64
	// Progress is the running one's.
	Progress postgres.Progress
	// Failure is why the last one couldn't finish; "": it did. Remedy is "" unless it needs an operator.
	Failure, Remedy string
	// Symptoms is PostgreSQL's last count of them.
	Symptoms int64

	retry          backoff
	noUrgentBefore time.Time
}

// ScrubBy moves the next scrub forward to the given time.
func (s *Scrubs) ScrubBy(at time.Time) {
	if s.Due.IsZero() || at.Before(s.Due) {
		s.Due = at
	}
}

// Suspect takes a symptom, and reports whether it is the first that asks for the next scrub.
func (s *State) Suspect(now time.Time) bool {
	c := &s.Scrubs
	if c.Urgent || s.Postgres.Data.Damage.Scope() > damage.Applications {
		return false
	}
	c.Urgent = true
	if now.Before(c.noUrgentBefore) {
		c.ScrubBy(c.noUrgentBefore)
	} else {
		c.ScrubBy(now)
	}
	return true
}

// CannotScrub returns why no scrub can run at the moment; "" if one can.
func (s *State) CannotScrub() string {
	switch {
	case s.Requests.yielding(): // on a primary, even a read may write WAL
		return "the node is handing over or stopping"
	case s.Primary.Session.Engine:
		return ""
	case s.Postgres.Data.Damage.Scope() > damage.Applications:
		return "the data is known to be damaged"
	case !s.Streams() || !s.Run.Table.Checked:
		return "the node is neither a serving primary nor a streaming standby"
	}
	return ""
}

// yielding reports whether the node is handing over or stopping.
func (r *Requests) yielding() bool { return r.SwitchTo != "" || r.Migrating || r.Leaving }

// BeginScrub starts a scrub if one is due.
func (s *State) BeginScrub(now time.Time) (q damage.Request, ok bool) {
	c := &s.Scrubs
	if c.Due.IsZero() || now.Before(c.Due) || s.CannotScrub() != "" {
		return q, false
	}
	if s.Primary.Catalogs.awaited(now) || !s.ReindexDue(now).Empty() {
		return q, false
	}
	q = damage.Request{Pace: damage.Gentle, Known: s.Postgres.Data.Damage.Of(damage.FileScrub)}
	if c.Urgent {
		q.Pace = damage.Urgent
	}
	c.Due, c.Urgent = now.Add(scrubEvery), false
	c.Started++
	if source := s.Primary.Session.source; source.hurried && (source.firstScrub == c.Started || source.err != nil) {
		q.Covers, q.Pace = damage.OwnDatabases, damage.Urgent
	}
	return q, true
}

// ScrubMustStop reports whether a running scrub has to give way.
func (s *State) ScrubMustStop(pace damage.Pace, now time.Time) bool {
	c, source := &s.Scrubs, s.Primary.Session.source
	urgentIsDue := c.Urgent && !now.Before(c.Due)
	repairWaits := source.hurried && source.firstScrub > c.Started
	tooSlow := urgentIsDue && pace != damage.Urgent
	return s.CannotScrub() != "" || s.Primary.Catalogs.awaited(now) || repairWaits || tooSlow
}

// GaveWay ends such a scrub. It hasn't failed, and whoever waits for it gets the next one's result.
func (s *Scrubs) GaveWay(now time.Time) {
	s.Progress = postgres.Progress{}
	s.ScrubBy(now)
}

// EndScrub takes a scrub's result, after its findings have been recorded.
func (s *State) EndScrub(q damage.Request, r damage.Report, began, now time.Time) {
	c := &s.Scrubs
	c.Progress = postgres.Progress{}
	s.Primary.Session.source.scrubEnded(c.Started, r, now)
	if q.Covers == damage.OwnDatabases && r.OwnErr == nil {
		c.ScrubBy(now) // the rest
		return
	}
	c.Finished, c.Failure, c.Remedy = c.Started, "", ""
	if q.Pace == damage.Urgent {
		c.noUrgentBefore = now.Add(urgentPause + 10*now.Sub(began))
	}
	err := cmp.Or(r.OwnErr, r.OthersErr)
	if err == nil {
		c.retry = backoff{}
		return
	}
	c.Failure = err.Error()
	if cause, ok := errors.AsType[damage.Unverifiable](err); ok {
		c.Remedy = cause.Remedy
		return
	}
	c.retry.failed(err, scrubRetry, now)
	c.ScrubBy(c.retry.until)
}
