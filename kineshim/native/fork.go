package native

import (
	"context"
	"math/rand/v2"
	"time"

	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/snapshot"
)

// RevisionJump is the minimum by which the revision jumps after a forced promotion.
const RevisionJump = 1_000_000

// epochRevisions is the number of revisions reserved for an epoch that begins a new history: more
// than a cluster writes in its lifetime, and few enough for 2¹⁷ epochs below 2⁵³, the largest
// integer that some clients can represent.
const epochRevisions = 1 << 36

// forkAt returns the revision at which a new history begins in an epoch. If operators force both
// nodes to serve alone, both may have the same epoch, so the offset within it is random.
func forkAt(epoch uint64) int64 { return int64(epoch)*epochRevisions + rand.Int64N(epochRevisions/2) }

// forkAfter returns the revision at which a new history continues from the given one. A restore
// moves revisions beyond the ranges of all epochs, and from then on the clock orders the histories.
func forkAfter(revision int64, epoch uint64, now time.Time) int64 {
	at := forkAt(epoch)
	if revision >= snapshot.FirstClockRevision {
		at, _ = snapshot.NextRevision(revision, now)
	}
	return max(at, revision+RevisionJump)
}

// fork continues a loaded table's history as a new one. Its revisions start beyond all
// that clients may have seen in any other history, so their watches restart and nothing they have
// cached is mistaken for this history's. Raft never reuses an epoch, so no other history has
// revisions in this one's range, however long the nodes have been partitioned.
func (e *Engine) fork(ctx context.Context, meta kinetable.Meta) (kinetable.Meta, error) {
	forked, err := e.store.Fork(ctx, meta, newLineage(), forkAfter(meta.Revision, e.epoch, time.Now()))
	if err == nil && forked.Revision != meta.Revision {
		e.log.Warn("a promotion may have lost writes, or the cluster record can't rule one out: "+
			"revisions jump ahead of all that clients have seen, and watches restart",
			"revision", meta.Revision, "now", forked.Revision)
	}
	return forked, err
}

// newLineage returns a random lineage, never 0.
func newLineage() int64 { return rand.Int64() | 1 }
