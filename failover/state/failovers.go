package state

import (
	"slices"

	"kineshim/failover/decide"
	"kineshim/internal/record"
)

// The causes by which kineshim_failovers_total counts new epochs, whether the primary changed or
// was restarted.
const (
	// The primary's kineshim has exited, but its machine still responds.
	CauseProcess  = "process_ended"
	CauseSilence  = "silence"    // the primary is silent
	CausePostgres = "postgres"   // the primary's PostgreSQL is down or not writable
	CauseData     = "data_unfit" // the primary's copy of the data is damaged or out of date
	// By an operator, before a stop, or because of the primary's disk.
	CauseSwitchover = "switchover"
	CauseRestart    = "primary_restart" // the primary was restarted and serves again in a new epoch
	CauseForced     = "forced"          // an operator forced it
	CauseOther      = "other"
)

// causes lists them all.
var causes = [...]string{
	CauseProcess, CauseSilence, CausePostgres, CauseData, CauseSwitchover, CauseRestart, CauseForced, CauseOther,
}

// CauseOf returns the cause of a proposal that begins a new epoch. primary is the primary of the
// current epoch, and relief its reason for asking to be relieved, if it did.
func CauseOf(c record.Command, primary, relief string) string {
	why := record.WithoutNotes(c.Why)
	switch {
	case c.Kind == record.Force && !c.Notes().Fallback:
		return CauseForced
	case c.Node == primary:
		return CauseRestart
	case why == decide.WhyRelief:
		return causeOfReason(relief)
	}
	return causeOfReason(why)
}

// causeOfReason classifies the reason of a takeover, or of a request for relief.
func causeOfReason(why string) string {
	switch why {
	case decide.WhySwitchover:
		return CauseSwitchover
	case decide.WhyProcess:
		return CauseProcess
	case decide.WhySilent, decide.WhyLockedOut:
		return CauseSilence
	case decide.WhyNotRunning, decide.WhyDied, decide.WhyNoStart, decide.WhyNotWritable, decide.WhyUnresponsive:
		return CausePostgres
	case decide.WhyMayLack, decide.WhyKeysWrong, decide.WhyNoLoad, decide.WhyOtherCluster, decide.WhyOtherTimeline,
		decide.WhyBehindHistory, decide.WhyBehindStandby:
		return CauseData
	}
	return CauseOther
}

// Failovers counts, by cause, the epochs that this node has begun since this process started.
type Failovers struct {
	count [len(causes)]uint64
	// epoch is the latest proposed epoch, and cause the reason for it; "" once it has been counted or
	// can't be anymore.
	epoch uint64
	cause string
	// switchover is the former primary's reason for a switchover to that epoch; "": there was none.
	switchover string
}

// Proposed remembers a proposal before it is made, since its outcome may stay unknown for a while.
func (f *Failovers) Proposed(epoch uint64, cause, switchover string) {
	f.epoch, f.cause, f.switchover = epoch, cause, switchover
}

// TimelineNote returns what to add to the reason when the epoch's timeline is recorded.
func (f *Failovers) TimelineNote(epoch uint64) string {
	if f.epoch != epoch || f.switchover == "" {
		return ""
	}
	return record.SwitchoverNote(f.switchover)
}

// countRecorded counts the proposed epoch once the record contains it.
func (f *Failovers) countRecorded(rec *record.Record, self string) {
	if f.cause == "" || rec.Epoch < f.epoch {
		return
	}
	if rec.Epoch == f.epoch && rec.Primary == self {
		f.count[slices.Index(causes[:], f.cause)]++
	}

	f.cause = ""
}

// ByCause returns the counts, with an entry for every cause.
func (f *Failovers) ByCause() map[string]uint64 {
	all := make(map[string]uint64, len(causes))
	for i, cause := range causes {
		all[cause] = f.count[i]
	}
	return all
}
