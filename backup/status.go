package backup

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"kineshim/backup/catalog"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/timespan"
	pb "kineshim/proto"
)

const (
	// minOverdue is how long an outage may last before it needs an operator: longer than a router's
	// restart.
	minOverdue = 10 * time.Minute
	// verificationOverdue allows for one missed night.
	verificationOverdue = 50 * time.Hour
)

// failure is the outcome of something that is retried.
type failure struct {
	// err is the last error, at last; nil after a success.
	err         error
	since, last time.Time
}

func (f *failure) set(err error, now time.Time) {
	if f.err == nil {
		f.since = now
	}
	f.err, f.last = err, now
}

func (f failure) lasts(d time.Duration, now time.Time) bool {
	return f.err != nil && now.Sub(f.since) >= d
}

// outcomes has the outcomes of a job's parts on this node.
type outcomes struct {
	read, upload, config, verify, dump, load, maintain failure
	// alone is the failure of uploads while the other node is able.
	alone failure
	// late is the outcome of checkLateDumps.
	late failure
	// probe is the outcome of proveAccess.
	probe failure
	// damage is what the last verification found, and incomplete the problem from Config.Describe.
	damage, incomplete string
	damageFound        time.Time
	// unverified is the other node's problem of that kind.
	unverified string
}

// adoptedError is a failure as the other node has worded it.
type adoptedError string

func (e adoptedError) Error() string { return string(e) }

// adopt replaces the outcomes of the slow work with the uploader's. If this node takes over, each
// problem then lasts until the work succeeds.
func (h *outcomes) adopt(theirs health.Report, now time.Time) {
	problem := func(code health.Code) string { return strings.Join(theirs.Get(code, "").Details, "; ") }
	overdue := func(code health.Code) failure {
		if problem(code) == "" {
			return failure{}
		}
		return failure{err: adoptedError(problem(code)), since: now.Add(-minOverdue)}
	}
	*h = outcomes{
		read: h.read, upload: h.upload, alone: h.alone, probe: h.probe, damageFound: h.damageFound,
		damage: problem(healthcode.BackupDamaged), unverified: problem(healthcode.BackupUnverified),
		incomplete: problem(healthcode.BackupIncomplete),
		config:     overdue(healthcode.BackupConfigFailing),
		dump:       overdue(healthcode.BackupDumpFailing),
	}
	if h.damage == "" {
		h.damageFound = now // so it is the time at which the problem appeared
	}
}

// Status returns nil if no backup is configured. It doesn't block, and the result is the caller's.
func (m *Manager) Status() *pb.BackupStatus {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	own, peer := m.ownStatus(now), m.peer.recent(now)
	if own == nil || peer.GetStatus() == nil || (m.uploading || !peer.GetUploading()) &&
		(m.job == nil || !m.job.sharedWith(peer)) {
		return own
	}
	// If both upload, usually because one of them fails, the backup is as good as the other one's.
	other := proto.CloneOf(peer.GetStatus())
	if peer.GetUploading() && (!m.uploading || peer.GetAble() && !m.health.able(now)) {
		own, other = other, own
	}
	// Only the other node knows whether it could take over.
	second, conditions := Conditions(other).Get(healthcode.BackupOneServer, ""), Conditions(own)
	if m.uploading && peer.GetUploading() || second.Status != health.OK {
		own.Error = cmp.Or(own.GetError(), other.GetError())
	}
	if first := conditions.Get(second.Code, ""); second.Fails() ||
		first.Status == health.OK && second.Status == health.Unknown {
		others := conditions.Where(func(c health.Condition) bool { return c.Code != second.Code })
		m.setConditions(own, append(others, second))
	}
	return own
}

func (h *outcomes) able(now time.Time) bool {
	return h.upload.err == nil && !h.read.lasts(lagTimeout, now)
}

// ownStatus is the status as this node alone sees it. The caller holds mu.
func (m *Manager) ownStatus(now time.Time) *pb.BackupStatus {
	cfg := m.Settings()
	if cfg.Backup.To == "" {
		return nil
	}
	s, j := &pb.BackupStatus{Destination: cfg.Backup.To, Unlisted: true}, m.job
	if j == nil {
		c := health.Unsure(healthcode.BackupBehind, "", observed.PendingBackup{Unloaded: m.Node})
		if cfg.BackupKeyFile == "" {
			c = health.Fail(healthcode.BackupBehind, "", observed.BackupWithoutKey{})
		}
		m.setConditions(s, health.Report{c})
		return s
	}
	if s.History = string(j.history); m.uploading {
		s.Uploader = m.Node
	}
	h := m.health
	unverified := finding(h.unverified)
	if j.listed {
		s.Unlisted = false
		unverified = m.describeListing(s, cfg.Applications.Databases, now)
	} else {
		last := j.handover.report.GetStatus()
		s.Unlisted = last == nil || last.GetUnlisted()
		s.StoredRevision, s.Snapshot, s.Databases = last.GetStoredRevision(), last.GetSnapshot(), last.GetDatabases()
		s.Verified, s.VerifiedRevision, s.Dumps = last.GetVerified(), last.GetVerifiedRevision(), last.GetDumps()
	}
	err := cmp.Or(h.upload.err, h.read.err, h.config.err, h.dump.err, h.verify.err, h.load.err, h.maintain.err)
	if !m.uploading {
		err = cmp.Or(h.probe.err, err)
	}
	if err != nil {
		s.Error = fmt.Sprintf("%s: %v", m.Node, err)
	}
	var behind any
	// An outage counts by the age of what isn't stored, not by its errors, so a silent one is noticed too.
	if oldest := j.oldestUnstored(s.StoredRevision, m.uploading); !oldest.IsZero() {
		s.UnstoredMs = max(1, now.Sub(oldest).Milliseconds())
		if now.Sub(oldest) > max(minOverdue, 3*j.settings.Interval) {
			behind = observed.BackupLag{Since: oldest, Server: m.Node, Err: s.GetError()}
		}
	}
	m.setConditions(s, m.conditions(s, behind, unverified, now))
	return s
}

// describeListing fills in what is stored, and returns a problem if the verification is overdue. The
// caller holds mu.
func (m *Manager) describeListing(s *pb.BackupStatus, databases []config.Application, now time.Time) (problem any) {
	j := m.job
	own := j.stored.In(j.history)
	verified := own.Of(catalog.Verified).Latest()
	s.StoredRevision, s.Snapshot = j.chain.Last().Through, timestamp(j.chain.Of(catalog.Snapshot).Last().Time)
	s.Verified, s.VerifiedRevision = timestamp(verified.Time), verified.Through
	var dumps catalog.Catalog
	for _, d := range databases {
		dumps = append(dumps, j.stored.Dumps(d.Name).Latest())
		outcome, at := j.stored.OutcomeOf(j.stored.LastLoaded(d.Name, catalog.FailsToLoad))
		s.Dumps = append(s.Dumps, &pb.DatabaseBackup{
			Name: d.Name, CurrentAt: timestamp(timespan.RoundUp(j.database(d.Name, now).currentAt)),
			Loaded: outcome.String(), LoadedAt: timestamp(at),
		})
	}
	s.Databases = timestamp(dumps.Oldest().Time)
	since := verified.Time
	if since.IsZero() {
		since = own.Of(catalog.Snapshot).Oldest().Time
	}
	// A cluster that was switched off gets some time to catch up.
	starting := now.Sub(j.began) <= minOverdue && m.health.unverified == ""
	if since.IsZero() || now.Sub(since).Abs() <= verificationOverdue || starting {
		return nil
	}
	return observed.OverdueVerification{Since: since}
}

// oldestUnstored returns the time of the oldest change that should be stored; zero if there is none.
// The caller holds the manager's mu.
func (j *job) oldestUnstored(stored int64, uploading bool) time.Time {
	var told time.Time
	last := j.handover.report.GetStatus()
	if last.GetUnstoredMs() > 0 && last.GetStoredRevision() == stored {
		told = j.handover.at.Add(-time.Duration(last.GetUnstoredMs()) * time.Millisecond)
	}
	// A follower reads late, and a journal doesn't know what came before it.
	state := j.journal.State(stored)
	if !uploading && last != nil || stored < state.After && !told.IsZero() && told.Before(state.Oldest) {
		return told
	}
	return state.Oldest
}

func timestamp(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}
