package replica

import (
	"context"
	"errors"
	"time"

	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/kineshim/auth"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/native/keyspace"
)

// checkLockTimeout ends a Check of a locked table. After a crash during an import or a restore,
// recovery holds that transaction's lock until the promotion, which waits for the Check.
const checkLockTimeout = time.Second

// Check loads the table of a PostgreSQL in recovery, and compares it with its digests. That writes no
// WAL, so it can't spread damage. A table without digests passes. existed says that a missing
// table is damage. The error is a damage.Finding, or leaves the question open.
//
// A node without a keyspace keeps this one, so that it needn't load the table twice.
func (r *Replica) Check(ctx context.Context, existed bool) error {
	r.setSpare(nil)
	return damage.Confirm(ctx, damage.Keys, func() error {
		table := r.openAgain()
		defer table.Close()
		switch verifiable, err := table.CheckState(ctx); {
		case errors.Is(err, kinetable.ErrNoTable) && existed:
			return damage.Mismatch("%v", err)
		case errors.Is(err, kinetable.ErrNoTable):
			return nil
		case err != nil || !verifiable:
			return err
		}
		k, err := r.load(ctx, table)
		if err == nil && r.keys.Load() == nil {
			r.setSpare(k)
		} else if err == nil {
			k.Abandon()
		}
		return err
	})
}

// Recheck repeats damage.TableLoad or damage.TableRows, and returns nil if it passes. It uses a
// keyspace of its own, so PostgreSQL need not stream. hadDigests: a table without them doesn't pass.
func (r *Replica) Recheck(ctx context.Context, check damage.Check, hadDigests bool) error {
	table := r.openAgain()
	defer table.Close()
	verifiable, err := table.CheckState(ctx)
	if err != nil {
		return err
	}
	if hadDigests && !verifiable {
		return damage.Mismatch("the table has lost its digests")
	}
	k, err := r.load(ctx, table)
	if err != nil {
		return err
	}
	defer k.Abandon()
	if check == damage.TableRows {
		s := &scrub{Replica: r, k: k, detached: true, pace: damage.Urgent, progress: func(string, uint64, uint64) {}}
		_, err = s.run(ctx)
	}
	return err
}

// openAgain returns a new reader, because sessions that are open already wouldn't read the catalog again.
func (r *Replica) openAgain() *kinetable.Reader {
	return kinetable.OpenReader(kinetable.Config{DSN: r.cfg.DSN, LockTimeout: checkLockTimeout, Log: r.log})
}

func (r *Replica) setSpare(k *keyspace.Keyspace) {
	if old := r.spare.Swap(k); old != nil {
		old.Abandon()
	}
}

// Extent is how far the table has got: its last row and the version of its users and roles, by a WAL
// position. Both only grow.
type Extent struct {
	Row    int64
	Access uint64
	LSN    record.LSN
}

// Extent reads the table's extent. It is zero if there is no table.
func (r *Replica) Extent(ctx context.Context) (Extent, error) {
	var committed int64
	if e := r.serving.Load(); e != nil {
		committed = e.Keys.CommittedID()
	}
	found, err := r.table.Extent(ctx)
	if errors.Is(err, kinetable.ErrNoTable) {
		return Extent{}, nil
	} else if err != nil {
		return Extent{}, err
	}
	if found.LastID < committed {
		return Extent{}, damage.Short("the table ends at row %d, but had reached row %d", found.LastID, committed)
	}
	access := auth.New()
	if found.Access != nil {
		if access, err = auth.Unmarshal(found.Access); err != nil {
			return Extent{}, err
		}
	}
	return Extent{Row: found.LastID, Access: access.Version(), LSN: found.LSN}, nil
}

// Loaded reports whether the keyspace is in memory.
func (r *Replica) Loaded() bool { return r.keys.Load() != nil }

// Drop discards a standby's keyspace, which may have commits that the primary has lost.
func (r *Replica) Drop() { r.forget(errors.New("this node has commits that the primary lacks")) }
