package scrub

import (
	"context"
	"fmt"
	"slices"

	"kineshim/internal/damage"
	"kineshim/postgres/commitlog"
)

// expectation is what is known about a transaction that had ended at the checkpoint.
type expectation struct {
	name, evidencePrefix string
	// statuses lists what the commit log may say about the transaction.
	statuses []commitlog.Status
}

var (
	hasCommit  = expectation{"commit", byCommit, []commitlog.Status{commitlog.Committed}}
	hasOutcome = expectation{"outcome", byOutcome, []commitlog.Status{commitlog.Committed, commitlog.Aborted}}
)

func (e expectation) evidence(xid uint32) string { return fmt.Sprint(e.evidencePrefix, xid) }

// parse reverses evidence.
func (e expectation) parse(evidence string) (xid uint32, ok bool) {
	_, err := fmt.Sscanf(evidence, e.evidencePrefix+"%d", &xid)
	return xid, err == nil
}

// lost returns the symptom of a commit log that doesn't meet the expectation.
func (e expectation) lost(xid uint32) error {
	file, _ := commitlog.Locate(xid)
	return damage.Mismatch("file %s has lost the %s of transaction %d", file, e.name, xid)
}

func commitLogPart(evidence string) damage.Finding {
	part := sharedPart(commitlog.Dir, evidence)
	part.What = "PostgreSQL's commit log"
	return part
}

func inCommitLog(f damage.Finding) bool { return f.File == commitlog.Dir }

// commitLogDamaged reports whether this scrub has found damage in the commit log. No table may be
// queried then: the query would mark committed rows as aborted, and WAL would carry that to the
// intact node.
func (r *run) commitLogDamaged() bool { return slices.ContainsFunc(r.found, inCommitLog) }

// checkCommitLog checks the status of each transaction that had ended at the checkpoint.
func (r *run) checkCommitLog(ctx context.Context) {
	if !r.wants(commitlog.Dir) {
		return
	}

	// A finding about one transaction is withdrawn only by looking up that transaction.
	for _, f := range r.knownIn(commitlog.Dir) {
		for _, want := range []expectation{hasCommit, hasOutcome} {
			if xid, ok := want.parse(f.Evidence); ok {
				r.expectStatus(ctx, xid, want)
			}
		}
	}

	var lost uint32
	err := damage.Confirm(ctx, damage.Files, func() (err error) {
		lost, err = r.scanCommitLog(ctx)
		return err
	})
	r.note(commitLogPart(byStatuses), err)
	if lost != 0 {
		r.expectStatus(ctx, lost, hasCommit)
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
		if err := r.advance(ctx, len(page)); err != nil {
			return 0, err
		}

		if page.AllDecided() {
			continue
		}
		if invalid := page.Find(part, commitlog.SubCommitted); len(invalid) > 0 {
			return 0, damage.Mismatch("file %s has an invalid status for transaction %d", file, invalid[0])
		}
		if lost == 0 {
			lost = peer.firstCommitted(ctx, part, page.Find(part, commitlog.InProgress))
		}
	}
	return lost, nil
}

// expectStatus makes or withdraws the finding about one transaction.
func (r *run) expectStatus(ctx context.Context, xid uint32, want expectation) {
	err := damage.Confirm(ctx, damage.Files, func() error {
		if err := r.refresh(ctx); err != nil {
			return err
		}
		if commitlog.Precedes(xid, r.server.FrozenXID) { // no row depends on its status anymore
			return nil
		}

		page, err := commitlog.Read(r.cfg.DataDir, xid)
		if err != nil || slices.Contains(want.statuses, page.Status(xid)) {
			return err
		}
		return want.lost(xid)
	})
	r.note(commitLogPart(want.evidence(xid)), err)
}
