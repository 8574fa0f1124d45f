package scrub

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kineshim/failover/postgres/commitlog"
	"kineshim/internal/damage"
)

func commitLogPart(evidence string) damage.Finding {
	part := sharedPart(commitlog.Dir, evidence)
	part.What = "PostgreSQL's commit log"
	return part
}

func inCommitLog(f damage.Finding) bool { return f.File == commitlog.Dir }

// commitLogDamaged reports whether a query could mark committed rows as aborted, on both nodes.
func (r *run) commitLogDamaged() bool { return slices.ContainsFunc(r.found, inCommitLog) }

// checkCommitLog checks the status of each transaction that had ended at the checkpoint.
func (r *run) checkCommitLog(ctx context.Context) {
	if !r.wants(commitlog.Dir) {
		return
	}
	for _, f := range r.knownIn(commitlog.Dir) {
		number, ok := strings.CutPrefix(f.Evidence, byCommit)
		if xid, err := strconv.ParseUint(number, 10, 32); ok && err == nil {
			r.expectCommit(ctx, uint32(xid))
		}
	}
	var lost uint32
	err := damage.Confirm(ctx, damage.Files, func() (err error) {
		lost, err = r.scanCommitLog(ctx)
		return err
	})
	r.note(commitLogPart(byStatuses), err)
	if lost != 0 {
		r.expectCommit(ctx, lost)
	}
}

// scanCommitLog returns a symptom if a status is impossible. lost is a transaction that only the other
// node has as committed, or 0.
func (r *run) scanCommitLog(ctx context.Context) (lost uint32, err error) {
	if err := r.refresh(ctx); err != nil { // a vacuum may have truncated the log
		return 0, err
	}
	peer := &peerCommits{run: r}
	defer peer.close()
	for part := range r.files.Logged.ByPage() {
		page, err := commitlog.Read(r.cfg.DataDir, part.First)
		if err != nil {
			return 0, err
		}
		file, _ := commitlog.Locate(part.First)
		if len(page) < commitlog.PageBytes {
			return 0, damage.Mismatch("file %s is missing or truncated", file)
		}
		if invalid := page.Find(part, commitlog.SubCommitted); len(invalid) > 0 {
			return 0, damage.Mismatch("file %s has an invalid status for transaction %d", file, invalid[0])
		}
		if lost == 0 {
			lost = peer.firstCommitted(ctx, part, page.Find(part, commitlog.InProgress))
		}
		if err := r.advance(ctx, len(page)); err != nil {
			return 0, err
		}
	}
	return lost, nil
}

// expectCommit checks the status of a transaction that is known to have committed before the checkpoint.
func (r *run) expectCommit(ctx context.Context, xid uint32) {
	err := damage.Confirm(ctx, damage.Files, func() error {
		if err := r.refresh(ctx); err != nil {
			return err
		}
		if commitlog.Precedes(xid, r.server.FrozenXID) {
			return nil
		}
		page, err := commitlog.Read(r.cfg.DataDir, xid)
		if err != nil || page.Status(xid) == commitlog.Committed {
			return err
		}
		file, _ := commitlog.Locate(xid)
		return damage.Mismatch("file %s has lost the commit of transaction %d", file, xid)
	})
	r.note(commitLogPart(fmt.Sprint(byCommit, xid)), err)
}
