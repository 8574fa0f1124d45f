package state

import (
	"cmp"
	"errors"
	"time"

	"kineshim/internal/damage"
	"kineshim/postgres"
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
	// Due is when the next scrub starts. Urgent is true if it follows a symptom, or a repair waits for
	// it.
	Due    time.Time
	Urgent bool
	// Started counts the scrubs. Finished is the number of the last one that has read everything, or
	// failed.
	Started, Finished uint64
	// Progress is that of the running scrub.
	Progress postgres.Progress
	// Failure is why the last one couldn't finish; "": it did. Remedy is "" unless it needs an operator.
	Failure, Remedy string
	// Symptoms is PostgreSQL's last count of failed reads.
	Symptoms int64

	// requested is the number of the first scrub that answers the latest request.
	requested      uint64
	retry          backoff
	noUrgentBefore time.Time
}

// ScrubBy moves the next scrub forward to the given time.
func (s *Scrubs) ScrubBy(at time.Time) {
	if s.Due.IsZero() || at.Before(s.Due) {
		s.Due = at
	}
}

// Request makes a scrub due. It returns the count that Finished has reached when that one is over.
func (s *Scrubs) Request(now time.Time) (number uint64) {
	s.ScrubBy(now)
	s.requested = s.Started + 1
	return s.requested
}

// Suspect takes a symptom, and reports whether it is the first that asks for the next scrub.
func (s *State) Suspect(now time.Time) bool {
	scrubs := &s.Scrubs
	if scrubs.Urgent || s.Postgres.Data.Damage.Scope() > damage.Applications {
		return false
	}

	scrubs.Urgent = true
	if now.Before(scrubs.noUrgentBefore) {
		scrubs.ScrubBy(scrubs.noUrgentBefore)
	} else {
		scrubs.ScrubBy(now)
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
	scrubs := &s.Scrubs
	if scrubs.Due.IsZero() || now.Before(scrubs.Due) || s.CannotScrub() != "" {
		return q, false
	}
	if s.Primary.Catalogs.awaited(now) || !s.ReindexDue(now).Empty() {
		return q, false
	}

	q = damage.Request{Pace: damage.Gentle, Known: s.Postgres.Data.Damage.Of(damage.FileScrub)}
	if scrubs.Urgent {
		q.Pace = damage.Urgent
	}

	scrubs.Due, scrubs.Urgent = now.Add(scrubEvery), false
	scrubs.Started++

	source := s.Primary.Session.source
	cloneWaits := source.firstScrub == scrubs.Started || source.err != nil
	if source.hurried && cloneWaits {
		q.Covers, q.Pace = damage.OwnDatabases, damage.Urgent
	}
	return q, true
}

// ReadingPace returns the pace at which a scrub that has just begun reads. UnpacedScrubs changes
// only that: the scheduled pace still decides when the scrub gives way, and when the next starts.
func (s *State) ReadingPace(scheduled damage.Pace) damage.Pace {
	requestWaits := s.Scrubs.Finished < s.Scrubs.requested
	if s.UnpacedScrubs && requestWaits {
		return damage.Urgent
	}
	return scheduled
}

// ScrubMustStop reports whether a running scrub has to give way.
func (s *State) ScrubMustStop(pace damage.Pace, now time.Time) bool {
	scrubs, source := &s.Scrubs, s.Primary.Session.source
	urgentIsDue := scrubs.Urgent && !now.Before(scrubs.Due)
	repairWaits := source.hurried && source.firstScrub > scrubs.Started
	tooSlow := urgentIsDue && pace != damage.Urgent
	return s.CannotScrub() != "" || s.Primary.Catalogs.awaited(now) || repairWaits || tooSlow
}

// GaveWay ends a scrub that had to stop. It hasn't failed: whoever waits for it gets the next one's
// result.
func (s *Scrubs) GaveWay(now time.Time) {
	s.Progress = postgres.Progress{}
	s.ScrubBy(now)
}

// EndScrub takes a scrub's result, after its findings have been recorded.
func (s *State) EndScrub(q damage.Request, r damage.Report, began, now time.Time) {
	scrubs := &s.Scrubs
	scrubs.Progress = postgres.Progress{}
	s.Primary.Session.source.scrubEnded(scrubs.Started, r, now)
	if q.Covers == damage.OwnDatabases && r.OwnErr == nil {
		scrubs.ScrubBy(now) // the rest
		return
	}

	scrubs.Finished, scrubs.Failure, scrubs.Remedy = scrubs.Started, "", ""
	if q.Pace == damage.Urgent {
		scrubs.noUrgentBefore = now.Add(urgentPause + 10*now.Sub(began))
	}

	err := cmp.Or(r.OwnErr, r.OthersErr)
	if err == nil {
		scrubs.retry = backoff{}
		return
	}

	scrubs.Failure = err.Error()
	if cause, ok := errors.AsType[damage.Unverifiable](err); ok {
		scrubs.Remedy = cause.Remedy
		return
	}

	scrubs.retry.failed(err, scrubRetry, now)
	scrubs.ScrubBy(scrubs.retry.until)
}
