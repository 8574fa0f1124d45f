package backup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"kineshim/backup/catalog"
	"kineshim/internal/config"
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

// health has the outcomes of a job's parts on this node.
type health struct {
	read, upload, config, verify, dump, maintain failure
	// alone is the failure of uploads while the other node is able.
	alone failure
	// damage is what the last verification found, and incomplete the problem from Config.Describe.
	damage, incomplete string
	damageFound        time.Time
	// unverified is the other node's problem of that kind.
	unverified string
}

// Problems begin with these texts, by which the other node recognizes them.
const (
	problemUnstored   = "the backup lacks the changes since "
	problemUnverified = "the backup has not been verified since "
	problemConfig     = "the configuration is not being backed up: "
	problemDump       = "an application database is not being backed up: "
	problemAlone      = "only one server can make backups: "
)

// adopt replaces the outcomes of the slow work with the uploader's. If this node takes over, each
// problem then lasts until the work succeeds.
func (h *health) adopt(problems []string, now time.Time) {
	*h = health{read: h.read, upload: h.upload, alone: h.alone, damageFound: h.damageFound}
	overdue := func(text string) failure { return failure{err: errors.New(text), since: now.Add(-minOverdue)} }
	damaged := false
	for _, p := range problems {
		switch has := func(prefix string) bool { return strings.HasPrefix(p, prefix) }; {
		case has(errBroken.Error()):
			h.damage, damaged = p, true
		case has(problemUnverified):
			h.unverified = p
		case has(problemConfig):
			h.config = overdue(p[len(problemConfig):])
		case has(problemDump):
			h.dump = overdue(p[len(problemDump):])
		case !has(problemUnstored) && !has(problemAlone):
			h.incomplete = p
		}
	}
	if !damaged {
		h.damageFound = now // so it is the time at which the problem appeared
	}
}

// Status returns nil if no backup is configured. It doesn't block, and the result is the caller's.
func (m *Manager) Status() *pb.BackupStatus {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	own, peer := m.ownStatus(now), m.peer.recent(now)
	if own == nil || !peer.GetUploading() || peer.GetStatus() == nil || m.uploading && !m.job.sharedWith(peer) {
		return own
	}
	other := proto.CloneOf(peer.GetStatus())
	if !m.uploading {
		return other
	}
	// Both upload, usually because one of them fails. The backup is as good as the other one's.
	if peer.GetAble() && !m.health.able(now) {
		own, other = other, own
	}
	own.Error = cmp.Or(own.GetError(), other.GetError())
	for _, p := range other.GetProblems() {
		if strings.HasPrefix(p, problemAlone) {
			own.Problems = append(own.Problems, p)
		}
	}
	return own
}

func (h *health) able(now time.Time) bool {
	return h.upload.err == nil && !h.read.lasts(lagTimeout, now)
}

// ownStatus is the status as this node alone sees it. The caller holds mu.
func (m *Manager) ownStatus(now time.Time) *pb.BackupStatus {
	cfg := m.Settings()
	if cfg.Backup.To == "" {
		return nil
	}
	s := &pb.BackupStatus{Destination: cfg.Backup.To}
	if cfg.BackupKeyFile == "" {
		s.Problems = []string{"backups have a destination but no key, so none are made: run shimctl backup setup"}
	}
	j := m.job
	if j == nil {
		return s
	}
	if s.History = string(j.history); m.uploading {
		s.Uploader = m.Node
	}
	h := m.health
	unverified := h.unverified
	if j.listed {
		unverified = m.describeListing(s, cfg.Applications.Databases, now)
	} else {
		last := j.handover.report.GetStatus()
		s.StoredRevision, s.Snapshot, s.Databases = last.GetStoredRevision(), last.GetSnapshot(), last.GetDatabases()
		s.Verified, s.VerifiedRevision = last.GetVerified(), last.GetVerifiedRevision()
	}
	if err := cmp.Or(h.upload.err, h.read.err, h.config.err, h.dump.err, h.verify.err, h.maintain.err); err != nil {
		s.Error = fmt.Sprintf("%s: %v", m.Node, err)
	}
	all := []string{h.damage, h.incomplete, unverified}
	// An outage counts by the age of what isn't stored, not by its errors, so a silent one is noticed too.
	if oldest := j.oldestUnstored(s.StoredRevision, m.uploading); !oldest.IsZero() {
		s.UnstoredMs = max(1, now.Sub(oldest).Milliseconds())
		if now.Sub(oldest) > max(minOverdue, 3*j.settings.Interval) {
			why := cmp.Or(s.GetError(), "see the log of "+m.Node)
			all = append(all, problemUnstored+catalog.Format(oldest)+": "+why)
		}
	}
	if h.config.lasts(minOverdue, now) {
		all = append(all, problemConfig+h.config.err.Error())
	}
	if h.dump.lasts(minOverdue, now) {
		all = append(all, problemDump+h.dump.err.Error())
	}
	if h.alone.lasts(minOverdue, now) {
		all = append(all, fmt.Sprintf("%s%s: %v", problemAlone, m.Node, h.alone.err))
	}
	s.Problems = slices.DeleteFunc(all, func(p string) bool { return p == "" })
	return s
}

// describeListing fills in what is stored, and returns a problem if the verification is overdue. The
// caller holds mu.
func (m *Manager) describeListing(s *pb.BackupStatus, databases []config.Application, now time.Time) (problem string) {
	j := m.job
	own := j.stored.In(j.history)
	verified := own.Of(catalog.Verified).Latest()
	s.StoredRevision, s.Snapshot = j.chain.Last().Through, timestamp(j.chain.Of(catalog.Snapshot).Last().Time)
	s.Verified, s.VerifiedRevision = timestamp(verified.Time), verified.Through
	var dumps catalog.Catalog
	for _, d := range databases {
		dumps = append(dumps, j.stored.Dumps(d.Name).Latest())
	}
	s.Databases = timestamp(dumps.Oldest().Time)
	since := verified.Time
	if since.IsZero() {
		since = own.Oldest().Time
	}
	// A cluster that was switched off gets some time to catch up.
	starting := now.Sub(j.began) <= minOverdue && m.health.unverified == ""
	if since.IsZero() || now.Sub(since).Abs() <= verificationOverdue || starting {
		return ""
	}
	return problemUnverified + catalog.Format(since) + ": run shimctl backup verify"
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
