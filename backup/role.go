package backup

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/backup/catalog"
	"kineshim/internal/config"
	"kineshim/internal/timers"
	pb "kineshim/proto"
)

// The ranks of BackupReport.
const (
	// rankDetached is a node whose data may be outdated, or a damaged standby. It only uploads the
	// changes that it has.
	rankDetached = iota
	rankPrimary
	rankStandby
)

const (
	maxPoll = 2 * time.Second
	// peerTimeout is how long the other node may take to answer before this one does its work.
	peerTimeout = 2 * time.Second
	// lagTimeout is how long a standby may be behind, or unable to read, before it steps down.
	lagTimeout = 3 * time.Second
)

func poll(b config.Backup) time.Duration { return 2 * tick(b) }

// settleTime is enough for the nodes to learn of each other's new job, and then of the ranks.
func settleTime(b config.Backup) time.Duration { return 3 * poll(b) }

// shouldUpload decides which node uploads. Both may for a while: they only upload confirmed
// writes, under different names. peer is nil if the other node is unreachable.
func shouldUpload(own, peer *pb.BackupReport, winsTie, settling bool) bool {
	switch {
	case settling && own.GetRank() != rankStandby && peer != nil: // it would soon have to hand over
		return own.GetUploading()
	case !peer.GetAble():
		return true
	case bridges(own, peer) || bridges(peer, own):
		return bridges(own, peer)
	case own.GetRank() != peer.GetRank():
		return own.GetRank() > peer.GetRank()
	case own.GetUploading() != peer.GetUploading():
		return own.GetUploading()
	}
	return winsTie
}

// bridges reports whether a node has changes that aren't stored, and that the other one's journal
// lacks, usually since a restart. Kubernetes may have compacted them.
func bridges(r, other *pb.BackupReport) bool {
	stored, needed := max(r.GetShipped(), other.GetShipped()), other.GetJournalAfter()
	return r.GetJournalAfter() <= stored && stored < needed && needed <= r.GetRevision()
}

// replicates reports whether one node is the primary, and the other one keeps up with it.
func replicates(a, b *pb.BackupReport) bool {
	return min(a.GetRank(), b.GetRank()) == rankPrimary && max(a.GetRank(), b.GetRank()) == rankStandby
}

// peerState is the outcome of asking the other node.
type peerState struct {
	// report is nil if the last call failed.
	report *pb.BackupReport
	// refusal is the other node's reason, if it runs without backups.
	refusal string
	at      time.Time
	// caughtUp is the time of the last report whose revision this node has reached since.
	caughtUp time.Time
}

func (p peerState) recent(now time.Time) *pb.BackupReport {
	if now.Sub(p.at) > maxPoll+2*peerTimeout {
		return nil
	}
	return p.report
}

// peerFor returns the other node's report if it is about the same history and destination.
func (m *Manager) peerFor(j *job) *pb.BackupReport {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.peer.recent(time.Now()); j.sharedWith(r) {
		return r
	}
	return nil
}

func (j *job) sharedWith(r *pb.BackupReport) bool {
	return r.GetStatus().GetHistory() == string(j.history) && r.GetStatus().GetDestination() == j.settings.To
}

// pause shortens the usual pause while the nodes agree on a new job's uploader. That takes several
// exchanges, and an operator may be waiting for the first backup.
func (m *Manager) pause(usual time.Duration) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()

	if j := m.job; j != nil && time.Since(j.began) < settleTime(j.settings) {
		return timers.Align(min(usual, timers.Every))
	}
	return timers.Align(usual)
}

func (m *Manager) pollPeer(ctx context.Context) {
	for ctx.Err() == nil {
		if m.Settings().Backup.To != "" {
			m.askPeer(ctx)
		}

		select {
		case <-time.After(m.pause(poll(m.Settings().Backup))):
		case <-m.jobChanged:
		case <-ctx.Done():
		}
	}
}

func (m *Manager) askPeer(ctx context.Context) {
	call, cancel := context.WithTimeout(ctx, peerTimeout)
	report, err := m.Peer.Report(call, &pb.BackupReportRequest{})
	cancel()
	if err != nil {
		m.Log.Debug("can't get the other node's backup status", "error", err)
	}
	m.mu.Lock()
	next := peerState{report: report, at: time.Now(), caughtUp: m.peer.caughtUp}
	if s := status.Convert(err); s.Code() == codes.FailedPrecondition {
		next.refusal = s.Message()
	}
	if j := m.job; j != nil {
		revision, _ := j.data.Position()
		for _, p := range []peerState{m.peer, next} {
			if j.sharedWith(p.report) && revision >= p.report.GetRevision() {
				next.caughtUp = p.at
			}
		}
	}
	if m.health.upload.err != nil && report.GetAble() != m.peer.report.GetAble() {
		m.retryNow() // the destination may be back, or this node is the only one left
	}
	m.peer = next
	m.mu.Unlock()
}

// report describes this node for the other one, without the status. The caller holds mu.
func (m *Manager) report(now time.Time, primary bool) *pb.BackupReport {
	r := &pb.BackupReport{Uploading: m.uploading}
	j := m.job
	if j == nil {
		return r
	}
	r.Revision, _ = j.data.Position()
	r.Proven = j.proven
	r.Able = m.health.able(now)
	r.JournalAfter, r.Shipped = j.journal.State(0).After, j.shipped()
	peer := m.peer.recent(now)
	switch {
	case primary:
		r.Rank = rankPrimary
	case m.damaged: // the primary takes over
	case j.sharedWith(peer) && peer.GetRank() == rankPrimary && m.peer.at.Sub(m.peer.caughtUp) < lagTimeout+maxPoll:
		r.Rank = rankStandby
	}
	return r
}

// shipped is the revision up to which no journal is needed anymore. A snapshot doesn't replace the
// changes before it. The caller holds the manager's mu.
func (j *job) shipped() int64 {
	if !j.listed {
		return j.handover.report.GetShipped()
	}
	var changes int64
	end := j.chain.Last().Through
	first := end
	for _, e := range j.stored {
		if e.History == j.history && e.Kind == catalog.Changes {
			changes = max(changes, e.Through)
		} else if e.History == j.history && e.Kind == catalog.Snapshot {
			first = min(first, e.Through)
		}
	}
	return min(max(changes, first), end)
}

// isCurrent reports whether this node has the cluster's newest data.
func (m *Manager) isCurrent() bool {
	primary := m.Primary()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.report(time.Now(), primary).GetRank() != rankDetached
}

// whyDetached explains why this node can't know that it has the newest data.
func (m *Manager) whyDetached() error {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.peer.refusal != "" {
		return fmt.Errorf("%s isn't the primary, and needs its help for a snapshot, but %s", m.Node, m.peer.refusal)
	}
	return errDetached
}
