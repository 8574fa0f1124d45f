package pgmonitor

import (
	"context"
	"fmt"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// Probe proves that a primary accepts connections, writes, and reaches its disk: it commits one row
// in a new session, without waiting for the standby. Unlike a check of the port, it detects a
// frozen postmaster and a full or read-only disk. ctx limits its duration. ErrNotPrimary on a
// standby.
//
// It writes unacknowledged WAL, so it must not be called once a switchover has begun.
func (m *Monitor) Probe(ctx context.Context) error {
	if err := m.probe(ctx); err != nil {
		return fmt.Errorf("probe: %w", err)
	}
	return nil
}

func (m *Monitor) probe(ctx context.Context) error {
	conn, err := m.process.Connect(ctx, postgres.Database, "local")
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	if err := pgsession.MustBePrimary(ctx, conn); err != nil {
		return err
	}
	r := conn.ExecParams(ctx, `UPDATE kineshim.probe SET n = n + 1`, nil, nil, nil, nil).Read()
	if r.Err == nil && r.CommandTag.RowsAffected() != 1 {
		return fmt.Errorf("table kineshim.probe has %d rows, not 1", r.CommandTag.RowsAffected())
	}
	return r.Err
}
