package nemesis

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab"
	pb "kineshim/proto"
)

// logAtMost is how large a node's log may grow before it is emptied. It holds many bursts.
const logAtMost = 16 << 20

// alarms are strings that must not appear in any log: Go's when a program crashes, and our own, in
// JSON, for a violated guarantee.
var alarms = []string{"WARNING: DATA RACE", "panic: ", "fatal error: ", `"level":"ERROR"`}

// diskErrors are excused only on a member whose own disk had a fault in the same burst. Log entries
// have no codes, so these are phrases.
var diskErrors = []string{
	"the disk is not writable", "the disk is still not writable", "its disk is not writable", "its disk is full",
	"input/output error", "Input/output error", // Go's spelling, and PostgreSQL's
}

// writesInFlight marks a former primary's report of commits that its standby never received. After an
// unverified promotion it can't prove that they were unacknowledged. The load's check can.
const writesInFlight = `"doubt":"` + pb.DoubtInFlight + `"`

// excuses returns the phrases of the errors that a node may log after a burst.
func excuses(hadDiskFault, jumped bool) (phrases []string) {
	if hadDiskFault {
		phrases = append(phrases, diskErrors...)
	}
	if jumped {
		phrases = append(phrases, writesInFlight)
	}
	return phrases
}

// logs is how far each log has been read, in bytes.
type logs map[string]int

// alarms returns new lines in the nodes' logs that must not be there.
func (l logs) alarms(t *lab.Trial) (found []string) {
	jumped := t.Load.HasJumped(t.Context())

	for _, node := range cluster.Nodes {
		excused := excuses(t.HadDiskFault(node), jumped)
		if t.HadWALTruncated(node) { // pages may have been written after the end of its WAL
			excused = append(excused, "this node's data is damaged")
		}

		lines, err := l.look(t.LogPath(node), excused)
		t.Must(err)
		found = append(found, lines...)
	}
	return found
}

// look reads new lines, and returns those with alarms and no excuse. It empties large logs: the
// processes append, so they continue at the beginning.
func (l logs) look(path string, excused []string) (found []string, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	for line := range bytes.Lines(b[l[path]:]) {
		has := func(text string) bool { return strings.Contains(string(line), text) }
		if slices.ContainsFunc(alarms, has) && !slices.ContainsFunc(excused, has) {
			found = append(found, fmt.Sprintf("%s says: %s", filepath.Base(path), bytes.TrimSpace(line)))
		}
	}
	l[path] = len(b)
	if len(b) > logAtMost {
		l[path] = 0
		err = os.Truncate(path, 0)
	}
	return found, err
}
