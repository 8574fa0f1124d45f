package main

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/cluster"
)

// ageAll ages the systems for a throughput run.
func (b *bench) ageAll(ctx context.Context) error {
	return b.each(func(c *contestant) error {
		_, release, err := c.prepareSteady(ctx, b.scenario)
		release()
		return err
	})
}

// age replays the load. etcd needs no help with that: its maintenance follows the writes.
func (c *contestant) age(ctx context.Context, load *benchmark.Steady, age time.Duration) error {
	h, ok := c.system.(*shim)
	if !ok {
		return load.Age(ctx, age, func(time.Duration) error { return nil })
	}
	node, err := h.c.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	m := maintenance{shape: load.Shape}
	if m.primary, err = h.connect(ctx, node); err != nil {
		return err
	}
	defer m.primary.Close(ctx)
	if m.standby, err = h.connect(ctx, cluster.Other(node)); err != nil {
		return err
	}
	defer m.standby.Close(ctx)
	err = m.primary.QueryRow(ctx, `SELECT current_setting('checkpoint_timeout')::interval`).Scan(&c.cycle)
	if err != nil {
		return fmt.Errorf("read checkpoint_timeout: %w", err)
	}
	m.checkpointEvery = c.cycle
	return load.Age(ctx, age, func(elapsed time.Duration) error { return m.run(ctx, elapsed) })
}

// maintenance stands in for PostgreSQL's timers while a cluster ages.
type maintenance struct {
	primary, standby *pgx.Conn
	shape            benchmark.Shape
	// These are scaled times.
	checkpointEvery, checkpointed time.Duration
}

func (m *maintenance) run(ctx context.Context, elapsed time.Duration) error {
	if elapsed%benchmark.CompactEvery != 0 {
		return nil
	}
	now := m.shape.Period(elapsed)
	// A light load would take many hours to fill enough WAL files for recycling.
	statements := []string{"SELECT pg_switch_wal()"}
	if elapsed%benchmark.DeleteEvery == 0 {
		statements = append(statements, "VACUUM kine")
	}
	if now-m.checkpointed >= m.checkpointEvery {
		m.checkpointed = now
		statements = append(statements, "CHECKPOINT")
	}
	if err := execute(ctx, m.primary, statements...); err != nil {
		return err
	}
	return execute(ctx, m.standby, "CHECKPOINT") // only acts on a newly replayed checkpoint
}

func execute(ctx context.Context, conn *pgx.Conn, statements ...string) error {
	for _, statement := range statements {
		if _, err := conn.Exec(ctx, statement); err != nil {
			return fmt.Errorf("%s: %w", statement, err)
		}
	}
	return nil
}

// connect opens a superuser's session in kine's database.
func (h *shim) connect(ctx context.Context, node string) (*pgx.Conn, error) {
	dsn, err := h.c.SuperuserDSN(node)
	if err != nil {
		return nil, err
	}
	return pgx.Connect(ctx, dsn+" search_path=public")
}
