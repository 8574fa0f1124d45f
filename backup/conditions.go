package backup

import (
	"cmp"
	"errors"
	"time"

	"kineshim/backup/catalog"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	pb "kineshim/proto"
)

// checks are the backup's checks that always have a result.
var checks = []health.Code{
	healthcode.BackupBehind, healthcode.BackupDamaged, healthcode.BackupUnverified, healthcode.BackupConfigFailing,
	healthcode.BackupDumpFailing, healthcode.BackupDumpUnusable, healthcode.BackupIncomplete,
	healthcode.BackupOneServer, healthcode.BackupDiverged,
}

// Conditions returns those of a status, which is nil if no backup is configured.
func Conditions(s *pb.BackupStatus) health.Report {
	if s != nil {
		return pb.ReportOf(s.GetConditions())
	}

	all := make(health.Report, 0, len(checks))
	for _, code := range checks {
		all = append(all, health.Pass(code, ""))
	}
	return all
}

// setConditions words them, because the status goes to the other server. It also derives the problems.
func (m *Manager) setConditions(s *pb.BackupStatus, all health.Report) {
	all = m.Say(all)
	s.Conditions, s.Problems = pb.Conditions(all), nil
	for _, c := range all.Where(health.Condition.Fails) {
		s.Problems = append(s.Problems, c.Details...)
	}
}

// finding returns the parameters of a problem that has been worded elsewhere; nil for "".
func finding(text string) any {
	if text == "" {
		return nil
	}
	return observed.BackupFinding{Text: text}
}

// overdue returns the parameters of a failure that has lasted too long; nil otherwise.
func (m *Manager) overdue(f failure, now time.Time) any {
	if !f.lasts(minOverdue, now) {
		return nil
	}
	if adopted, ok := errors.AsType[adoptedError](f.err); ok {
		return finding(string(adopted))
	}
	return observed.BackupFailure{Server: m.Node, Err: f.err.Error()}
}

// conditions are OK only after a success, because a restart forgets the failures. behind and unverified
// are the parameters of those problems; nil if they don't exist. The caller holds mu.
func (m *Manager) conditions(s *pb.BackupStatus, behind, unverified any, now time.Time) health.Report {
	h := &m.health
	check := func(code health.Code, problem any, succeeded bool, at time.Time) health.Condition {
		switch {
		case problem != nil:
			return health.Fail(code, "", problem)
		case succeeded:
			return health.Condition{Code: code, Status: health.OK, At: at}
		}
		return health.Unsure(code, "", observed.PendingBackup{Err: s.GetError()})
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
		check(healthcode.BackupDamaged, finding(h.damage), err == nil, verified),
		check(healthcode.BackupIncomplete, finding(h.incomplete), h.config.succeeded(), time.Time{}),
		check(healthcode.BackupUnverified, unverified, err == nil, verified),
		check(healthcode.BackupBehind, behind, uploads, uploaded),
		check(healthcode.BackupConfigFailing, m.overdue(h.config, now), h.config.succeeded(), time.Time{}),
		check(healthcode.BackupDumpFailing, m.overdue(h.dumpFailure(now), now), h.dump.succeeded(), time.Time{}),
		check(healthcode.BackupDumpUnusable, unusable, loaded, time.Time{}),
		check(healthcode.BackupOneServer, m.overdue(access, now), able, time.Time{}),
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

	blocking := observed.BlockingDumps{Databases: names, Yields: maxYields}
	return health.Report{health.Fail(healthcode.BackupDumpBlocking, "", blocking)}
}

// divergence fails from a rollback until the table has a new lineage ID. Until then, clients may have
// seen its revisions with other content. The caller holds the manager's mu.
func (j *job) divergence() health.Condition {
	const code = healthcode.BackupDiverged
	origin, diverged := j.stored.Divergence(j.history)
	last := j.handover.report.GetStatus()

	switch {
	case diverged:
		return health.Fail(code, "",
			observed.DivergedBackup{At: origin.Time, Lost: string(origin.Parent()), Present: string(j.history)})
	case j.listed:
		return health.Pass(code, "")
	case last != nil:
		return Conditions(last).Get(code, "")
	}
	return health.Unsure(code, "", observed.PendingBackup{})
}

// dumpProblems returns the dumps that don't load, or nil, and reports whether all have been tried. The
// caller holds mu.
func (m *Manager) dumpProblems(s *pb.BackupStatus) (problem any, tried bool) {
	var all []observed.DumpProblem
	tried = !s.GetUnlisted()
	for _, d := range s.GetDumps() {
		switch d.GetLoaded() {
		case "":
			tried = tried && (d.GetCurrentAt() == "" || m.health.load.succeeded()) // an older primary can't
		case catalog.LoadsPartly.String(), catalog.FailsToLoad.String():
			all = append(all, observed.DumpProblem{Database: d.GetName(), Problem: m.job.databases[d.GetName()].problem})
		}
	}

	if len(all) == 0 {
		return nil, tried
	}
	return observed.UnusableDumps{Dumps: all}, tried
}

func (f failure) succeeded() bool { return f.err == nil && !f.last.IsZero() }
