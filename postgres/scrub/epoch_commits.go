package scrub

import (
	"context"
	"fmt"

	"kineshim/internal/damage"
	"kineshim/postgres"
	"kineshim/postgres/commitlog"
)

// epochQuery returns the transactions from the epoch's own commit up to the last checkpoint. No crash has
// interrupted them, since each is followed by a new timeline, or by FinishRecovery's shutdown checkpoint.
const epochQuery = `SELECT json_build_object('end', oldest_active_xid::text::int8,
		'first', (CASE WHEN age(xmin) < age(oldest_xid) THEN xmin ELSE oldest_xid END)::text::int8)
	FROM kineshim.epoch, pg_control_checkpoint() WHERE timeline = timeline_id AND oldest_active_xid <> '0'`

// CheckEpochCommits checks that the commit log has an outcome for each transaction of the last epoch. It
// needs neither the peer nor a checkpoint, so a promotion can wait for it. The error may be a Finding.
func (s *Scrubber) CheckEpochCommits(ctx context.Context) error {
	r := &run{Scrubber: s}
	r.control = r.session(database{Name: postgres.Database}, nil)
	defer r.control.close()

	var epoch commitlog.Range
	if err := r.control.query(ctx, epochQuery, &epoch); err != nil {
		return fmt.Errorf("read the epoch: %w", err)
	}

	var xid uint32
	err := damage.Confirm(ctx, damage.Files, func() (err error) {
		xid, err = s.firstUndecided(ctx, epoch)
		if xid != 0 {
			return hasOutcome.lost(xid)
		}
		return err
	})

	evidence := byStatuses
	if xid != 0 {
		evidence = hasOutcome.evidence(xid)
	}
	r.note(commitLogPart(evidence), err)

	if len(r.found) > 0 {
		return r.found.Worst()
	}
	return r.ownErr
}

// firstUndecided returns a transaction without an outcome, or 0. It accepts missing files, because a
// restarted standby may not have replayed their removal again yet.
func (s *Scrubber) firstUndecided(ctx context.Context, xids commitlog.Range) (uint32, error) {
	for part := range xids.ByPage() {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		page, err := commitlog.Read(s.cfg.DataDir, part.First)
		if err != nil {
			return 0, err
		}

		if page.AllDecided() {
			continue
		}
		if found := page.Find(part, commitlog.InProgress, commitlog.SubCommitted); len(found) > 0 {
			return found[0], nil
		}
	}
	return 0, nil
}
