package backup

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"kineshim/backup/catalog"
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
	// damage is what the last verification found, and incomplete the problem from Config.Describe.
	damage, incomplete string
	damageFound        time.Time
}

// Status returns nil if no backup is configured. It doesn't block, and the result is the caller's.
func (m *Manager) Status() *pb.BackupStatus {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	own, peer := m.ownStatus(now), m.peer.recent(now)
	if own == nil || !peer.GetUploading() || peer.GetStatus() == nil {
		return own
	}
	other := proto.CloneOf(peer.GetStatus())
	if !m.uploading {
		return other
	}
	// Both upload because one of them fails. The backup is as good as the better one's.
	if other.GetStoredRevision() > own.GetStoredRevision() || own.GetError() != "" && peer.GetAble() {
		own, other = other, own
	}
	if other.GetError() != "" && own.GetError() == "" {
		own.Error = other.GetError()
		if m.health.upload.lasts(minOverdue, now) || len(other.GetProblems()) > 0 {
			own.Problems = append(own.Problems, "only one server can make backups: "+other.GetError())
		}
	}
	return own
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
	if s.History = string(j.history); !m.uploading {
		return s
	}
	verified := j.stored.In(j.history).Of(catalog.Verified).Newest()
	s.Uploader, s.StoredRevision = m.Node, j.chain.Last().Through
	s.Verified, s.VerifiedRevision = timestamp(verified.Time), verified.Through
	s.Snapshot = timestamp(j.chain.Of(catalog.Snapshot).Last().Time)
	var dumps catalog.Catalog
	for _, d := range cfg.Applications.Databases {
		dumps = append(dumps, j.stored.Dumps(d.Name).Newest())
	}
	s.Databases = timestamp(dumps.Oldest().Time)
	if oldest := j.journal.State(s.StoredRevision).Oldest; !oldest.IsZero() {
		s.UnstoredMs = max(1, now.Sub(oldest).Milliseconds())
	}
	h := m.health
	if err := cmp.Or(h.upload.err, h.read.err, h.config.err, h.dump.err, h.verify.err, h.maintain.err); err != nil {
		s.Error = fmt.Sprintf("%s: %v", m.Node, err)
	}
	s.Problems = m.problems(s, verified.Time, now)
	return s
}

// problems returns what needs an operator. An outage counts by the age of what isn't stored, not by
// its errors, so a silent one is noticed too. The caller holds mu.
func (m *Manager) problems(s *pb.BackupStatus, verified, now time.Time) []string {
	j, h := m.job, m.health
	all := []string{h.damage, h.incomplete}
	why := cmp.Or(s.GetError(), "see the log of "+m.Node)
	unstored := time.Duration(s.GetUnstoredMs()) * time.Millisecond
	if unstored > max(minOverdue, 3*j.settings.Interval) {
		all = append(all, fmt.Sprintf("the backup lacks the changes since %s: %s", catalog.Format(now.Add(-unstored)), why))
	}
	if verified.IsZero() {
		verified = j.stored.In(j.history).Oldest().Time
	}
	if !verified.IsZero() && now.Sub(verified) > verificationOverdue && now.Sub(j.began) > minOverdue {
		all = append(all, fmt.Sprintf("the backup has not been verified since %s: run shimctl backup verify",
			catalog.Format(verified)))
	}
	if h.config.lasts(minOverdue, now) && h.upload.err == nil {
		all = append(all, fmt.Sprintf("the configuration is not being backed up: %v", h.config.err))
	}
	if h.dump.lasts(minOverdue, now) {
		all = append(all, fmt.Sprintf("an application database is not being backed up: %v", h.dump.err))
	}
	return slices.DeleteFunc(all, func(p string) bool { return p == "" })
}

func timestamp(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}
