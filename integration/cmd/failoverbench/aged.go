package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/wait"
)

const (
	// maxSpares can be filled before the default max_wal_size starts a checkpoint, which limits them.
	maxSpares = 128
	ageWithin = 5 * time.Minute
	// skipSegment writes a record first, because PostgreSQL doesn't leave an empty segment.
	skipSegment = `SELECT pg_logical_emit_message(false, 'age', ''), pg_switch_wal();`
	pollReplay  = 50 * time.Millisecond
)

// age makes PostgreSQL recycle WAL until the standby has the wanted number of spare files. A failover
// discards most of them, so every round needs that again. It returns how many there are.
func (b *bench) age(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, ageWithin)
	defer cancel()
	primary, err := b.c.WaitPrimary(ctx)
	if err != nil {
		return 0, err
	}
	for {
		spares, err := b.countSpares(ctx, primary)
		if err != nil {
			return 0, err
		}
		if spares >= b.spares {
			return spares, b.c.WaitArmed(ctx)
		}
		if err := b.recycle(ctx, primary); err != nil {
			return 0, fmt.Errorf("recycle WAL, with %d of %d spare files: %w", spares, b.spares, err)
		}
	}
}

// countSpares counts the standby's WAL files beyond the primary's current one.
func (b *bench) countSpares(ctx context.Context, primary string) (int, error) {
	current, err := b.c.Query(ctx, primary, `SELECT pg_walfile_name(pg_current_wal_lsn())`)
	if err != nil {
		return 0, err
	}
	count, err := b.c.Query(ctx, cluster.Other(primary), fmt.Sprintf(
		`SELECT count(*) FROM pg_ls_waldir() WHERE length(name) = 24 AND substr(name, 9) > substr('%s', 9)`, current))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(count)
}

// recycle fills segments, and runs a checkpoint on both nodes.
func (b *bench) recycle(ctx context.Context, primary string) error {
	for range b.spares + 1 {
		if err := b.replicate(ctx, primary, skipSegment); err != nil {
			return err
		}
	}
	if err := b.replicate(ctx, primary, `CHECKPOINT`); err != nil {
		return err
	}
	_, err := b.c.Query(ctx, cluster.Other(primary), `CHECKPOINT`)
	return err
}

// replicate runs a statement and waits until the standby has replayed it.
func (b *bench) replicate(ctx context.Context, primary, statement string) error {
	if _, err := b.c.Query(ctx, primary, statement); err != nil {
		return err
	}
	end, err := b.c.Query(ctx, primary, `SELECT pg_current_wal_flush_lsn()`)
	if err != nil {
		return err
	}
	for {
		done, err := b.c.Query(ctx, cluster.Other(primary), `SELECT pg_last_wal_replay_lsn() >= '`+end+`'`)
		if err != nil || done == "t" {
			return err
		}
		wait.For(ctx, pollReplay)
	}
}
