package kinedb

import (
	"context"
	"fmt"
	"time"

	"kineshim/kineshim/auth"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/snapshot"

	"github.com/jackc/pgx/v5/stdlib"
)

const (
	// newestInPostgres selects the newest row of each name with one seek per name in kine_name_id_index.
	newestInPostgres = `WITH RECURSIVE n AS (
		(SELECT name, id FROM kine WHERE name IS NOT NULL ORDER BY name DESC, id DESC LIMIT 1)
		UNION ALL SELECT p.name, p.id FROM n,
			LATERAL (SELECT name, id FROM kine WHERE name < n.name ORDER BY name DESC, id DESC LIMIT 1) p)
		SELECT name, id FROM n`
	// seekOnlySQL makes PostgreSQL use that index even without statistics, as after pg_restore.
	seekOnlySQL = `SELECT count(set_config(name, 'off', true)) FROM pg_settings
		WHERE name IN ('enable_seqscan', 'enable_sort', 'enable_incremental_sort', 'jit')`
)

// listPostgres lists the keys of a table that kine or kineshim has written.
func listPostgres(ctx context.Context, s *source, c *snapshot.Content) error {
	var ours, indexed bool
	err := s.tx.QueryRowContext(ctx, `SELECT
		EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'kine'::regclass AND attname = 'ks_key' AND NOT attisdropped),
		EXISTS (SELECT FROM pg_index WHERE indexrelid = to_regclass('kine_name_id_index') AND indisvalid
			AND indrelid = 'kine'::regclass)`).Scan(&ours, &indexed)
	switch {
	case err != nil:
		return fmt.Errorf("read the catalog: %w", err)
	case ours:
		return s.listOwn(ctx, c)
	case !indexed:
		return s.listKine(ctx, c, newestByGroup)
	}
	if _, err := s.tx.ExecContext(ctx, seekOnlySQL); err != nil {
		return fmt.Errorf("configure the query planner: %w", err)
	}
	return s.listKine(ctx, c, newestInPostgres)
}

// listOwn lists what the native engine would serve from the table, with its leases, users and roles.
func (s *source) listOwn(ctx context.Context, c *snapshot.Content) error {
	var live []kinetable.LiveRow
	var meta kinetable.Meta
	err := s.conn.Raw(func(conn any) (err error) {
		live, meta, err = kinetable.ReadLive(ctx, conn.(*stdlib.Conn).Conn())
		return err
	})
	if err != nil {
		return err
	}
	c.Header.Revision = max(meta.Revision, 1)
	if !meta.Untouched {
		c.Header.Compacted = meta.Compacted
	}
	for _, l := range meta.Leases {
		left := min(max(l.Expires-meta.LeaseClock, 0), time.Duration(l.TTL)*time.Second)
		c.Leases = append(c.Leases, snapshot.Lease{ID: l.ID, TTL: l.TTL, Remaining: left})
	}
	stored := make(map[int64]bool, len(c.Leases))
	for _, l := range c.Leases {
		stored[l.ID] = true
	}
	for _, r := range live {
		if r.TTL > 0 && r.Lease == 0 { // kine wrote the row
			r.Lease = ownLease + r.ID
			if !stored[r.Lease] {
				c.Leases = append(c.Leases, freshLease(r.Lease, r.TTL))
			}
		}
		s.keys = append(s.keys, liveKey{
			Key: r.Key, Create: r.CreateRevision, Mod: r.Revision, Version: r.Version, Lease: r.Lease,
			id: r.ID, bytes: r.Bytes, versioned: r.Key == compactName,
		})
	}
	c.Header.Access, err = accessOf(meta.Access)
	return err
}

// accessOf converts stored users and roles. It returns nil if there are none.
func accessOf(stored []byte) (*snapshot.Access, error) {
	if stored == nil {
		return nil, nil
	}
	state, err := auth.Unmarshal(stored)
	if err != nil || state.Empty() {
		return nil, err
	}
	a := &snapshot.Access{Enabled: state.Enabled(), Revision: state.Revision()}
	a.Users, a.Roles, err = state.Export()
	return a, err
}
