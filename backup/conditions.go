package backup

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"kineshim/backup/catalog"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
)

// These begin the details of two problems. The other server removes them when it adopts those.
const (
	configFailingPrefix = "the configuration is not being backed up: "
	dumpFailingPrefix   = "an application database is not being backed up: "
)

// summaries has an entry for each of the backup's checks.
var summaries = map[health.Code]string{
	healthcode.BackupBehind:        "The backup is behind.",
	healthcode.BackupDamaged:       "The backup has failed its verification.",
	healthcode.BackupUnverified:    "The backup has not been verified for over two days.",
	healthcode.BackupConfigFailing: "The configuration is not being backed up.",
	healthcode.BackupDumpFailing:   "An application database is not being backed up.",
	healthcode.BackupDumpUnusable:  "The dump of an application database can't be fully restored.",
	healthcode.BackupIncomplete:    "The backup is incomplete.",
	healthcode.BackupOneServer:     "Only one server can make backups.",
	healthcode.BackupDiverged:      "The servers were rolled back, and lack writes that the backup has.",
}

func problem(code health.Code, text string) health.Condition {
	return health.Fail(code, "", nil).Say("%s", summaries[code]).Because(text).
		Do("fix the cause, and then check the backup on either server: sudo shimctl backup verify")
}

// Conditions returns those of a status, which is nil if no backup is configured.
func Conditions(s *pb.BackupStatus) health.Report {
	if s != nil {
		return pb.ReportOf(s.GetConditions())
	}

	all := make(health.Report, 0, len(summaries))
	for code := range summaries {
		all = append(all, health.Pass(code, ""))
	}
	return all
}

// setConditions also derives the problems.
func setConditions(s *pb.BackupStatus, all health.Report) {
	s.Conditions, s.Problems = pb.Conditions(all), nil
	for _, c := range all.Where(health.Condition.Fails) {
		s.Problems = append(s.Problems, c.Details...)
	}
}

// conditions are OK only after a success, because a restart forgets the failures. behind and unverified
// are those problems; "" if they don't exist. The caller holds mu.
func (m *Manager) conditions(s *pb.BackupStatus, behind, unverified string, now time.Time) health.Report {
	h := &m.health
	check := func(code health.Code, text string, succeeded bool, at time.Time) health.Condition {
		switch {
		case text != "":
			return problem(code, text)
		case succeeded:
			return health.Condition{Code: code, Status: health.OK, At: at}
		case s.GetError() != "":
			return health.Unsure(code, "", nil).Say("%s", "The backup is retrying after an error: "+s.GetError())
		}
		return health.Unsure(code, "", nil).Say("The backup has not got that far yet.")
	}
	overdue := func(f failure, prefix string) string {
		if !f.lasts(minOverdue, now) {
			return ""
		}
		return prefix + f.err.Error()
	}
	var uploaded time.Time
	if s.UnstoredMs > 0 {
		uploaded = m.job.chain.Last().Time
	}
	uploads := m.job.listed && s.StoredRevision > 0 && cmp.Or(h.upload.err, h.read.err) == nil
	verified, err := time.Parse(time.RFC3339, s.Verified)
	unusable, loaded := m.dumpProblems(s)
	access, able := h.alone, uploads && h.alone.err == nil
	if !m.uploading {
		access, able = h.probe, h.probe.succeeded()
	}
	all := health.Report{
		check(healthcode.BackupDamaged, h.damage, err == nil, verified),
		check(healthcode.BackupIncomplete, h.incomplete, h.config.succeeded(), time.Time{}),
		check(healthcode.BackupUnverified, unverified, err == nil, verified),
		check(healthcode.BackupBehind, behind, uploads, uploaded),
		check(healthcode.BackupConfigFailing, overdue(h.config, configFailingPrefix), h.config.succeeded(), time.Time{}),
		check(healthcode.BackupDumpFailing, overdue(h.dump, dumpFailingPrefix), h.dump.succeeded(), time.Time{}),
		check(healthcode.BackupDumpUnusable, unusable, loaded, time.Time{}),
		check(healthcode.BackupOneServer, overdue(access, "only one server can make backups: "+m.Node+": "),
			able, time.Time{}),
		m.job.divergence(),
	}
	return append(all, m.keptLocks(s)...)
}

// keptLocks names the databases whose dumps no longer yield. The caller holds mu.
func (m *Manager) keptLocks(s *pb.BackupStatus) health.Report {
	var names []string
	for _, d := range s.GetDumps() {
		if m.uploading && m.job.databases[d.GetName()].keepsLocks() {
			names = append(names, d.GetName())
		}
	}
	if len(names) == 0 {
		return nil
	}

	return health.Report{health.Fail(healthcode.BackupDumpBlocking, "", nil).Say(
		"The dump of %s has yielded %d times in a row, so the next one keeps its locks: schema changes wait for it.",
		strings.Join(names, ", "), maxYields)}
}

// divergence fails from a rollback until the table has a new lineage ID. Until then, clients may have
// seen its revisions with other content. The caller holds the manager's mu.
func (j *job) divergence() health.Condition {
	const code = healthcode.BackupDiverged
	origin, diverged := j.stored.Divergence(j.history)
	switch last := j.handover.report.GetStatus(); {
	case diverged:
	case j.listed:
		return health.Pass(code, "")
	case last != nil:
		return Conditions(last).Get(code, "")
	default:
		return health.Unsure(code, "", nil).Say("The backup has not been compared with the live data yet.")
	}
	const restore = "stop k3s on both servers, and run on the primary: sudo shimctl backup restore --history "
	return health.Fail(code, "", nil).Say("%s", summaries[code]).
		Because(fmt.Sprintf("the servers were rolled back before %s. The writes that they lost are kept in the "+
			"backup's history %s", catalog.Format(origin.Time), origin.Parent())).
		Do("to keep the present data, under revisions that no client has seen, "+restore+string(j.history),
			"or, to return to the data from before the rollback, "+restore+string(origin.Parent()))
}

// dumpProblems describes the dumps that don't load, and reports whether all have been tried. The
// caller holds mu.
func (m *Manager) dumpProblems(s *pb.BackupStatus) (text string, tried bool) {
	var all []string
	tried = !s.GetUnlisted()
	for _, d := range s.GetDumps() {
		switch d.GetLoaded() {
		case "":
			tried = tried && (d.GetCurrentAt() == "" || m.health.load.succeeded()) // an older primary can't
		case catalog.LoadsPartly.String(), catalog.FailsToLoad.String():
			all = append(all, fmt.Sprintf("the database %s: %s", d.GetName(),
				cmp.Or(m.job.databases[d.GetName()].problem, "its dump can't be fully restored: see shimctl backup verify")))
		}
	}
	return strings.Join(all, "; "), tried
}

func (f failure) succeeded() bool { return f.err == nil && !f.last.IsZero() }
