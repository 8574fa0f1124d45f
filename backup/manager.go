// Package backup keeps a continuous, encrypted backup of the datastore at another place. See
// DESIGN.md.
package backup

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/journal"
	"kineshim/internal/config"
	"kineshim/internal/damage"
	"kineshim/internal/health"
	"kineshim/internal/timers"
	"kineshim/kineshim/snapshot"
	pb "kineshim/proto"
)

const (
	// maxTick is how precisely the time of a change is known.
	maxTick = time.Second
	// followerDelay is how old changes must be before the node that doesn't upload reads them. By then
	// a busy cluster has stored them, and Kubernetes hasn't compacted them.
	followerDelay = 90 * time.Second
	// readTimeout limits filling the journal, so that times continue to be recorded.
	readTimeout = 10 * time.Second
)

// Data is one history of the datastore; see export.Reader.
type Data interface {
	journal.Source
	Lineage() int64
	Snapshot() (_ *snapshot.Content, release func(), _ error)
	Access() (*snapshot.Access, error)
}

// Databases are the application databases; see appdump.Databases.
type Databases interface {
	Describe(ctx context.Context, name string) (*pb.DatabaseDescription, error)
	Dump(ctx context.Context, name string, to io.Writer) error
	DumpYielding(ctx context.Context, name string, to io.Writer) error
	Try(ctx context.Context, r *pb.RestoreDatabaseRequest, dump io.Reader) (*pb.RestoreDatabaseResponse, error)
	Restore(ctx context.Context, r *pb.RestoreDatabaseRequest, dump io.Reader) (*pb.RestoreDatabaseResponse, error)
}

// Config connects a Manager to its node. All fields are required.
type Config struct {
	Node, Other, Cluster, DataDir string
	// Settings returns the configuration that is in effect.
	Settings func() config.Node
	// Data returns false while the node has none.
	Data func() (Data, bool)
	// Damage is what is known to be damaged on this node.
	Damage  func() damage.Verdict
	Primary func() bool
	// LastForced returns the epoch of the last promotion that may have discarded writes, or 0.
	LastForced func() uint64
	Leases     etcdserverpb.LeaseClient
	Peer       pb.BackupPeerClient
	// Describe returns the content of a config object, and a problem for the operator if that isn't
	// enough to start k3s.
	Describe  func(context.Context) (_ archive.Config, problem string, _ error)
	Databases Databases
	// Rehearsal means that the cluster only tests a recovery.
	Rehearsal bool
	// Say replaces the parameters of conditions with sentences.
	Say func(health.Report) health.Report
	Log *slog.Logger
}

// Manager runs on both data nodes, and uploads on one of them. It is safe for concurrent use.
type Manager struct {
	Config
	// wake cuts the pause after a failure short.
	wake chan struct{}
	// jobChanged cuts the pause between two requests to the other node short.
	jobChanged chan struct{}
	// open is archive.FromConfig, except in tests.
	open func(_ context.Context, _ config.Backup, keyFile, tempDir string) (*archive.Archive, error)

	mu sync.Mutex // guards the fields below
	// job is nil unless a backup is configured and the data is loaded.
	job *job
	// session is nil unless this node uploads and has listed the destination.
	session   *session
	uploading bool
	// damaged means that this node can't take snapshots.
	damaged bool
	peer    peerState
	health  outcomes
}

// job is a history, and where it is backed up. If either changes, it is replaced.
type job struct {
	settings config.Backup
	keyFile  string
	data     Data
	history  catalog.History
	journal  *journal.Journal
	began    time.Time
	// stored is this cluster's part of the last listing, with later uploads, and chain is what restores
	// the newest moment. The manager's mu guards both, and they are replaced, never modified.
	stored, chain catalog.Catalog
	// handover is the other node's last report as the uploader, and listed means that this node has
	// listed the destination since. The manager's mu guards both.
	handover peerState
	listed   bool
	// proven is the revision up to which the history can only have the live data, and next the branch
	// that replaces it. The manager's mu guards both.
	proven int64
	next   catalog.History
	// databases has what is known beyond the listing, by name. The manager's mu guards it.
	databases map[string]databaseState
}

// New returns a manager. Call Run once.
func New(c Config) *Manager {
	return &Manager{Config: c, wake: make(chan struct{}, 1), jobChanged: make(chan struct{}, 1), open: archive.FromConfig}
}

// retryNow cuts the pause after a failure short.
func (m *Manager) retryNow() { timers.Wake(m.wake) }

// Run runs until ctx is canceled.
func (m *Manager) Run(ctx context.Context) {
	var polling sync.WaitGroup
	polling.Go(func() { m.pollPeer(ctx) })
	polling.Go(func() { m.proveAccess(ctx) })
	var running *job
	stop := func() {}
	for {
		j, upload := m.plan(time.Now())
		wanted := j
		if !upload {
			wanted = nil
		}
		if wanted != running {
			stop()
			running, stop = wanted, m.startUploading(ctx, wanted)
		}
		if j != nil {
			m.record(ctx, j, upload)
			m.checkLateDumps(j, time.Now())
		}
		if !timers.Sleep(ctx, m.pause(tick(m.Settings().Backup))) {
			break
		}
	}

	// This isn't deferred: a panic would wait forever, instead of ending the process.
	stop()
	polling.Wait()
}

// tick is how often the journal is read.
func tick(b config.Backup) time.Duration {
	if b.To == "" {
		return maxTick
	}
	return min(maxTick, b.Interval/5)
}

// uploadAfter is how long a change waits for others. It is noticed a tick late, and so is the end
// of the wait. That leaves a quarter of the interval for the upload.
func uploadAfter(b config.Backup) time.Duration { return b.Interval*3/4 - 2*tick(b) }

// plan returns the current job, and whether this node should upload.
func (m *Manager) plan(now time.Time) (*job, bool) {
	cfg := m.Settings()
	data, loaded := m.Data()
	primary := m.Primary()
	damaged := m.refuseDamagedKeys() != nil
	m.mu.Lock()
	defer m.mu.Unlock()
	m.damaged = damaged
	if cfg.Backup.To == "" || cfg.BackupKeyFile == "" || !loaded {
		m.job, m.uploading = nil, false
		return nil, false
	}
	m.updateJob(cfg, data, now)
	j, peer := m.job, m.peer.recent(now)
	if peer != nil && !j.sharedWith(peer) {
		peer = &pb.BackupReport{} // it is reachable, but of no help with this job
	}
	if peer.GetUploading() && (!m.uploading || m.health.upload.err != nil && peer.GetAble()) {
		j.handover, j.listed = m.peer, false
		m.health.adopt(Conditions(peer.GetStatus()), now)
	}
	own := m.report(now, primary)
	if replicates(own, peer) && peer.GetProven() <= own.GetRevision() {
		j.proven = max(j.proven, peer.GetProven())
	}
	asked := !m.peer.at.Before(j.began)
	settling := now.Sub(j.began) < settleTime(j.settings)
	if m.uploading = asked && shouldUpload(own, peer, m.Node < m.Other, settling); !m.uploading {
		m.health.upload, m.health.alone = failure{}, failure{} // only another attempt could clear them
	}
	return j, m.uploading
}

// updateJob replaces the job if it is outdated. The caller holds mu.
func (m *Manager) updateJob(cfg config.Node, data Data, now time.Time) {
	old := cmp.Or(m.job, &job{})
	history := m.historyFor(data, cfg.Backup.To, now)
	if old.data == data && old.history == history && old.settings == cfg.Backup && old.keyFile == cfg.BackupKeyFile {
		return
	}
	revision, _ := data.Position()
	j := &job{
		settings: cfg.Backup, keyFile: cfg.BackupKeyFile, data: data, began: now,
		history: history, journal: journal.New(revision, now), databases: map[string]databaseState{},
	}
	var kept outcomes
	switch {
	case old.data != data || old.settings.To != j.settings.To:
	case old.history == history:
		j.journal, j.proven = old.journal, old.proven
	case old.history.LastBranch(history) == history:
		j.journal = old.journal
		kept = outcomes{damage: m.health.damage, damageFound: m.health.damageFound} // it may be the branch's cause
	}
	m.job, m.health, m.uploading = j, kept, false
	timers.Wake(m.jobChanged)
}

// record fills the journal, and discards what the other node has stored.
func (m *Manager) record(ctx context.Context, j *job, uploading bool) {
	delay := followerDelay
	if uploading {
		delay = 0
	}
	if peer := m.peerFor(j); peer.GetUploading() {
		j.journal.Trim(peer.GetShipped())
	}
	err := j.fill(ctx, delay)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.health.read.set(err, time.Now())
}

// fill records the time of new changes, and reads those of at least that age into the journal.
func (j *job) fill(ctx context.Context, age time.Duration) error {
	j.journal.Mark(j.data, time.Now)
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return j.journal.Read(ctx, j.data, time.Now().Add(-age))
}

// startUploading runs sessions for a job until stop is called. For nil, it does nothing.
func (m *Manager) startUploading(ctx context.Context, j *job) (stop func()) {
	if j == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() {
		m.Log.Info("this node uploads the backup", "to", j.settings.To, "history", j.history)
		for {
			err := m.runSession(ctx, j)
			if ctx.Err() != nil {
				return
			}
			select {
			case <-time.After(m.failed(j, err)):
			case <-m.wake:
			case <-ctx.Done():
				return
			}
		}
	})
	return func() { cancel(); done.Wait() }
}

// Each retry lists the destination, which some providers bill, so the pauses grow with the outage.
const (
	maxRetryPause = 5 * time.Minute
	// maxSparePause applies while the other node does the work.
	maxSparePause = 30 * time.Minute
)

// failed records why a session has ended, and returns the pause before the next one.
func (m *Manager) failed(j *job, err error) time.Duration {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.health.upload.err == nil {
		m.Log.Warn("backup failed; retrying", "to", j.settings.To, "error", err)
	}
	m.health.upload.set(err, now)
	if j.sharedWith(m.peer.recent(now)) && m.peer.report.GetAble() {
		m.health.alone.set(err, now)
		return max(tick(j.settings), min(now.Sub(m.health.alone.since), maxSparePause))
	}
	m.health.alone = failure{}
	return max(tick(j.settings), min(now.Sub(m.health.upload.since)/10, maxRetryPause))
}
