package snapshots

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/access"
	"kineshim/kineshim/native/diskspace"
	"kineshim/kineshim/snapshot"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// maxRestorable limits a snapshot's revision: far above any real one, and far below the end of
	// the counter.
	maxRestorable = 1 << 60
	// quiesceTimeout is how long a restore waits for writes in progress.
	quiesceTimeout = 30 * time.Second
	// replaceTimeout limits how long writing a snapshot to the table may take.
	replaceTimeout = time.Hour
	// spoolBuffer is the size of a write to the spool file.
	spoolBuffer = 256 << 10
	// paceBytes of rows are written between two waits for the standby.
	paceBytes = 1 << 20
)

// ErrRestored is the failure of an engine whose table has been replaced.
var ErrRestored = errors.New("a snapshot was restored: a new engine loads it")

// Restore replaces all keys and leases with a snapshot, and users and roles if it has any; see
// engine.Restorer. First it verifies the whole snapshot. Then writes wait while one transaction
// replaces the table. Finally this engine fails, so that nothing is answered from its memory.
// Afterwards, revisions before the current one are treated as compacted: a watch that resumes from
// one gets that error, and its client relists.
func (m *Manager) Restore(ctx context.Context, r io.Reader, o engine.RestoreOptions) (engine.RestoreResult, error) {
	var none engine.RestoreResult
	if err := m.Failure.Err(); err != nil {
		return none, err
	}
	if err := m.mayReplace(o); err != nil {
		return none, err // before the upload, to fail fast
	}
	began := time.Now()
	s, err := newSpool(ctx, r, o.TempDir, m.Quota.Restorable())
	if large, ok := errors.AsType[tooLargeError](err); ok {
		return none, m.Quota.RestoreError(large.bytes)
	}
	if err != nil {
		return none, spoolError(ctx, err)
	}
	defer s.close()
	if err := m.checkDiskSpace(s); err != nil {
		return none, err
	}
	// The restore would wait for a vacuum's lock, with writes paused.
	resumeDefragment, err := m.Compactor.SuspendDefragment(ctx)
	if err != nil {
		return none, err
	}
	defer resumeDefragment()
	waitCtx, cancel := context.WithTimeout(ctx, quiesceTimeout)
	resume, err := m.Seq.Quiesce(waitCtx)
	cancel()
	if err != nil {
		if ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
			err = engine.Unavailable("timed out waiting for writes in progress; nothing has changed")
		}
		return none, err
	}
	defer resume()
	if err := m.mayReplace(o); err != nil {
		return none, err
	}
	p := s.plan(m.Keys.Committed(), m.Keys.Index.HeadID(), o.Bump, time.Now())
	meta := kinetable.Meta{
		LastID: p.lastID, Revision: p.revision, Compacted: p.revision, LeaseClock: m.Clock.Now(),
		Leases: s.leaseRows(m.Clock.Now()),
	}
	if meta.Access, err = m.restoredAccess(s.header.Access, o.Replace); err != nil {
		return none, err
	}
	// From here on, the caller can't interrupt the restore: it would be unknown whether the commit
	// had happened.
	writeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), replaceTimeout)
	defer cancel()
	unlock, err := m.Compactor.LockTable(writeCtx)
	if err != nil {
		return none, engine.Unavailable("this node has stopped serving; nothing has changed")
	}
	defer unlock() // Spoil has stopped the engine by then
	rows := func(yield func(kinetable.Row) error) error { return s.rows(p, m.paced(writeCtx, yield)) }
	if err := m.Store.Replace(writeCtx, meta, rows); err != nil {
		if !errors.Is(err, kinetable.ErrInDoubt) {
			return none, status.Errorf(codes.Aborted, "restore: %v; nothing has changed", err)
		}
		m.Failure.Spoil(fmt.Errorf("the outcome of a restore is unknown: %w", err))
		return none, status.Errorf(codes.Unavailable,
			"restore: %v; the database now holds either the old data or the snapshot's: "+
				"check which, and repeat the restore if necessary", err)
	}
	m.Failure.Spoil(ErrRestored)
	m.Log.Warn("a snapshot has replaced all data", "keys", s.header.Keys, "leases", s.header.Leases,
		"snapshotRevision", s.header.Revision, "revision", p.revision, "cluster", s.header.ClusterID,
		"keysWithoutTheirLease", s.orphans, "took", time.Since(began).Round(time.Millisecond))
	return engine.RestoreResult{Keys: s.header.Keys, Revision: p.revision}, nil
}

// paced makes write wait for a standby that lags. Applications' commits queue behind a restore's WAL.
func (m *Manager) paced(ctx context.Context, write func(kinetable.Row) error) func(kinetable.Row) error {
	unpaced := 0
	return func(row kinetable.Row) error {
		unpaced += sizeOfRow + len(row.Key) + len(row.Value)
		if unpaced >= paceBytes {
			unpaced = 0
			m.PaceWAL(ctx)
		}
		return write(row)
	}
}

// checkDiskSpace refuses a snapshot that would fill PostgreSQL's disk: the new table and its WAL
// coexist with the old data for a while, and each may be as large as the snapshot. It may use the
// NOSPACE reserve, because the commit frees the old data.
func (m *Manager) checkDiskSpace(s *spool) error {
	if m.Space.Dir() == "" {
		return nil
	}
	file, err := s.file.Stat()
	if err != nil {
		return status.Errorf(codes.Internal, "%v; nothing has changed", err)
	}
	r, err := m.Space.Usage()
	if err != nil {
		return nil // PostgreSQL reports a full disk itself
	}
	if need := 2*file.Size() + diskspace.FloorMark(r.Total); r.Free < need {
		return status.Errorf(codes.Aborted, "restoring it may take %s in %s, and %s are free: "+
			"free some space, for example by deleting keys, compacting and defragmenting; nothing has changed",
			bytesize.Format(need), m.Space.Dir(), bytesize.Format(r.Free))
	}
	return nil
}

// restoredAccess returns the snapshot's users and roles in their stored form. If the snapshot has
// none, it returns nil, which keeps the current ones.
func (m *Manager) restoredAccess(a *snapshot.Access, replace bool) ([]byte, error) {
	if a == nil {
		return nil, nil
	}
	now := m.Keys.Access()
	if !replace && !now.Empty() {
		return nil, status.Error(codes.FailedPrecondition,
			"there are users or roles here already, "+snapshot.PhraseWouldBeLost+"; nothing has changed")
	}
	next, err := now.Import(a.Enabled, a.Revision, a.Users, a.Roles, access.NewTokenKey())
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument,
			"the snapshot's users and roles can't be used: %v; nothing has changed", err)
	}
	b, err := next.Marshal()
	if err != nil {
		return nil, status.Errorf(codes.Internal, "%v; nothing has changed", err)
	}
	return b, nil
}

// mayReplace refuses to delete existing keys without Replace.
func (m *Manager) mayReplace(o engine.RestoreOptions) error {
	if o.Replace {
		return nil
	}
	if n := m.Keys.Index.Count(mvcc.Span{Open: true}, m.Keys.Committed()); n > 0 {
		return status.Errorf(codes.FailedPrecondition,
			"there are %d keys here already, "+snapshot.PhraseWouldBeLost+"; nothing has changed", n)
	}
	return nil
}
