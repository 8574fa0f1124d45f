package transfercmd

import (
	"fmt"
	"time"

	"kineshim/kineshim/snapshot"
)

// ClockWarning warns, before a restore or an import, of a clock that can't keep the revision ahead
// of clients; "" if it can. The primary runs on this machine.
func ClockWarning(h snapshot.Header, now time.Time) string {
	// Another machine's clock may have stamped the snapshot a moment ago.
	const skew = time.Minute
	if _, byClock := snapshot.NextRevision(h.Revision, now); byClock && now.Add(skew).After(h.Taken) {
		return ""
	}
	return fmt.Sprintf("\nWarning: this machine's clock, %s, is unset or behind the data. The new revision is\n"+
		"derived from it: set the clock first, or clients may see the revision decrease.\n", now.Format(time.DateTime))
}

// revisionWarning warns of a new revision that isn't derived from the clock, as with an older
// kineshim; "" if it is.
func revisionWarning(revision int64) string {
	if revision >= snapshot.FirstClockRevision {
		return ""
	}
	return "\nWarning: the revision was only increased by a fixed amount, and clients may have seen higher ones.\n" +
		"Restart them all, including the kubelets.\n"
}
