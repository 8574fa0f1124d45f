package statuscmd

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/bytesize"
	"kineshim/internal/record"
	"kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/overview"
	"kineshim/status/overview/terminal"
	"kineshim/status/statustext"
)

// renderStatus returns the status as text, for a terminal with that many columns; 0: it isn't one. wide
// adds the internals of replication.
func renderStatus(st *proto.StatusResponse, columns int, wide bool) string {
	t := &terminal.Text{Columns: columns}
	report := checks.Report(st)
	o := statustext.Overview(st, report)
	if columns > 0 && !wide {
		foldDetails(o.Causes)
	}
	t.Overview(o, time.Now())
	shown := strings.Join(slices.Concat(report.Why(), report.Warnings(), report.Do()), "\n")
	t.WriteString(vipTable(st))
	t.WriteString("\n")
	if wide {
		t.WriteString(nodeTable(st) + "\n")
	}
	t.Lines("now: ", st.GetBusy())
	for _, n := range st.GetNodes() {
		notes := nodeNotes(n)
		if wide {
			notes = append(notes, nodeStatistics(n)...)
		}
		for _, note := range notes {
			if wide || !strings.Contains(shown, note) {
				t.Lines("", n.GetName()+": "+note)
			}
		}
	}
	if len(o.Causes)+len(o.Notices) > 0 {
		t.Lines("", "To look up a code: shimctl explain CODE")
	}
	if !wide {
		t.Lines("", "As seen by "+render.OrDash(st.GetNode())+". For replication details, add --wide.")
		return t.String()
	}
	t.Lines("", recordLine(st))
	if st.GetBackup() != nil {
		t.Lines("", BackupLine(st.GetBackup()))
	}
	return t.String()
}

// foldDetails shortens the details of an outage, where the later ones are mostly its symptoms' errors.
func foldDetails(causes []overview.Cause) {
	const kept = 3
	for i, c := range causes {
		if more := len(c.Details) - kept; c.State == overview.Bad && more > 0 {
			causes[i].Details = append(c.Details[:kept], fmt.Sprintf("and %d more: add --wide", more))
		}
	}
}

// recordLine summarizes the cluster record.
func recordLine(st *proto.StatusResponse) string {
	parts := []string{"cluster " + render.OrDash(st.GetClusterId())}
	mode := render.OrDash(st.GetMode())
	if in := st.GetInSync(); len(in) > 0 {
		mode += " (in sync: " + strings.Join(in, ", ") + ")"
	}
	if st.GetMode() == proto.ModeSolo && st.GetSynchronous() {
		mode += ", commits still wait for " + st.OtherData(st.GetPrimary())
	}
	parts = append(parts, fmt.Sprintf("epoch %d", st.GetEpoch()), mode)
	if st.GetTimeline() != 0 {
		parts = append(parts, fmt.Sprintf("timeline %d", st.GetTimeline()))
	}
	if st.GetLevel() != 0 {
		parts = append(parts, fmt.Sprintf("level %d", st.GetLevel()))
	}
	if st.GetLeader() != "" {
		parts = append(parts, fmt.Sprintf("Raft leader %s in term %d", st.GetLeader(), st.GetTerm()))
	} else {
		parts = append(parts, "no Raft leader")
	}
	return strings.Join(append(parts, "seen by "+render.OrDash(st.GetNode())), ", ")
}

// BackupLine summarizes the backup. Its problems are among the conditions.
func BackupLine(b *proto.BackupStatus) string {
	stored := "all changes are stored"
	if len(b.GetDumps()) > 0 || b.GetDatabases() != "" {
		stored = "all changes to Kubernetes are stored"
	}
	switch {
	case b.GetUnlisted():
		stored = "it is not known here what is stored"
	case b.GetStoredRevision() == 0:
		stored = "nothing is stored yet"
	case b.GetUnstoredMs() > 0:
		stored = "the oldest unstored change is " + render.Millis(b.GetUnstoredMs()) + " old"
	}
	verified := ", not verified yet"
	if at, err := time.Parse(time.RFC3339, b.GetVerified()); err == nil {
		verified = ", verified " + at.UTC().Format("2006-01-02 15:04 MST")
	} else if b.GetUnlisted() {
		verified = ""
	}
	line := fmt.Sprintf("backup to %s: %s%s", b.GetDestination(), stored, verified)
	for _, d := range b.GetDumps() {
		line += "; database " + d.GetName() + ": " + statustext.DatabaseBackup(d, time.Now(), time.Second)
	}
	if b.GetError() != "" {
		line += "; retrying after an error: " + b.GetError()
	}
	return line
}

func nodeTable(st *proto.StatusResponse) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NODE\tROLE\tHEALTH\tLSN\tLAG\tTIMELINE\tLEASE\tGATE")
	for _, n := range st.GetNodes() {
		fmt.Fprintln(w, strings.Join(nodeRow(st, n), "\t"))
	}
	_ = w.Flush() // to a strings.Builder
	return b.String()
}

// nodeRow returns one line of the table. The state of an unreachable node is marked as old.
func nodeRow(st *proto.StatusResponse, n *proto.NodeStatus) []string {
	health := shortHealth(n.GetHealth())
	if health == "" && !n.GetReachable() {
		health = "unreachable"
	}
	if n.GetRole() == proto.WitnessRole {
		return []string{n.GetName(), proto.WitnessRole, render.OrDash(health), "-", "-", "-", "-", "-"}
	}
	s := n.GetState()
	if s == nil {
		return []string{n.GetName(), "unknown", render.OrDash(health), "-", "-", "-", "-", "never seen"}
	}
	role := render.OrDash(s.GetRole())
	if n.GetInSync() && s.GetRole() != proto.PrimaryRole {
		role += " (in sync)"
	}
	if !n.GetReachable() {
		role += "?"
	}
	timeline := "-"
	if s.GetTimeline() != 0 {
		timeline = fmt.Sprint(s.GetTimeline())
	}
	return []string{n.GetName(), role, render.OrDash(health), showLSN(s.GetFlushLsn()), lag(n), timeline, lease(st, n),
		gate(n)}
}

// maxHealth is the width up to which a node's health fits into the table.
const maxHealth = 30

// shortHealth returns the beginning of a longer text, up to its first punctuation mark. nodeNotes
// has all of it.
func shortHealth(health string) string {
	if len(health) <= maxHealth {
		return health
	}
	if i := strings.IndexAny(health, ":;,("); i > 0 && i <= maxHealth {
		return strings.TrimSpace(health[:i])
	}
	return "see below"
}

func lag(n *proto.NodeStatus) string {
	switch {
	case n.GetState().GetRole() == proto.PrimaryRole:
		return "-"
	case !n.GetLagKnown():
		return "unknown"
	default:
		return bytesize.Format(n.GetLagBytes())
	}
}

// lease returns the leader lease, which a paired primary needs to serve. A solo primary doesn't
// need one.
func lease(st *proto.StatusResponse, n *proto.NodeStatus) string {
	s := n.GetState()
	switch {
	case !n.GetReachable():
		return "-"
	case s.GetLeaseLeftMs() > 0:
		return render.Millis(s.GetLeaseLeftMs())
	case s.GetRole() == proto.PrimaryRole && st.GetMode() == proto.ModeSolo:
		return "not needed"
	case s.GetRole() == proto.PrimaryRole:
		return "none"
	default:
		return "-"
	}
}

func gate(n *proto.NodeStatus) string {
	s := n.GetState()
	text := "open"
	if !s.GetGateOpen() {
		text = "closed"
		if s.GetGateReason() != "" {
			text += ": " + s.GetGateReason()
		}
	}
	age := render.HeardAgo(n)
	switch {
	case age == "":
		return text
	case !n.GetReachable():
		return fmt.Sprintf("unknown (was %s, %s)", text, age)
	default:
		return fmt.Sprintf("%s (%s)", text, age)
	}
}

// nodeNotes returns what doesn't fit into the table, such as the progress of a clone.
func nodeNotes(n *proto.NodeStatus) []string {
	var notes []string
	if p := n.GetState().GetProgress(); p.GetWhat() != "" {
		notes = append(notes, render.Progress(p))
	}
	if s := n.GetState(); s.GetWantsRelief() {
		notes = append(notes, "requests a switchover: "+render.OrDash(s.GetReliefReason()))
	}
	if s := n.GetState(); s.GetRoleReason() != "" && s.GetRoleReason() != s.GetRole() {
		notes = append(notes, s.GetRole()+": "+s.GetRoleReason())
	}
	if health := n.GetHealth(); shortHealth(health) != health && !slices.Contains(notes, health) {
		notes = append(notes, health)
	}
	if advice := n.GetState().GetClientAdvice(); advice != "" {
		notes = append(notes, strings.Split(advice, "\n")...)
	}
	return append(notes, vipNotes(n)...)
}

// nodeStatistics returns what needs no action.
func nodeStatistics(n *proto.NodeStatus) (notes []string) {
	if text := checks.Verification(n.GetState().GetIntegrity()); text != "" && n.GetReachable() {
		notes = append(notes, "data "+text)
	}
	if unknown := n.GetState().GetUnknownOutcomes(); unknown > 0 {
		notes = append(notes, fmt.Sprintf("writes with an outcome unknown to the client since startup: %d", unknown))
	}
	return notes
}

// showLSN formats a WAL position as PostgreSQL does; "-" if it isn't known.
func showLSN(lsn uint64) string {
	if lsn == 0 {
		return "-"
	}
	return record.LSN(lsn).String()
}
