package kinedb

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"time"

	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/snapshot"
)

// liveKey is a key that exists, without its value.
type liveKey struct {
	snapshot.Row
	id    int64 // of the row that has the value
	bytes int64 // the value's length
	// versioned: the value is stored as "version|value".
	versioned bool
}

// newestByGroup selects the newest row of each name. MySQL skips through kine's index for it. SQLite
// and PostgreSQL read every entry, so they use it only for a table without that index.
const newestByGroup = "SELECT name, max(id) AS id FROM kine GROUP BY name"

// listKine lists the keys of a table that only kine has written, and fills in the leases and the
// header's revisions. newest is a query for the name and ID of each name's newest row. The key
// exists unless that row is a deletion; the gaps that kine fills are deletions too.
func (s *source) listKine(ctx context.Context, c *snapshot.Content, newest string) error {
	if err := s.readRevisions(ctx, &c.Header); err != nil {
		return err
	}
	rows, err := s.tx.QueryContext(ctx,
		"SELECT "+s.key+", k.id, k.created, k.create_revision, k.lease, length(k.value) "+
			"FROM ("+newest+") h "+s.join+" kine k ON k.id = h.id WHERE k.deleted = 0")
	if err != nil {
		return fmt.Errorf("list the keys: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		var name []byte
		var id, created, create, ttl, length sql.NullInt64
		if err := rows.Scan(&name, &id, &created, &create, &ttl, &length); err != nil {
			return fmt.Errorf("list the keys: %w", err)
		}
		if len(name) == 0 || string(name) == compactName {
			continue
		}
		k := kineKey(string(name), id.Int64, create.Int64, created.Int64 != 0)
		k.bytes = length.Int64
		if ttl.Int64 > 0 {
			k.Lease = ownLease + k.id
			c.Leases = append(c.Leases, freshLease(k.Lease, ttl.Int64))
		}
		s.keys = append(s.keys, k)
	}
	if err := rows.Err(); err != nil {
		return fmt.Errorf("list the keys: %w", err)
	}
	c.Omitted = append(c.Omitted,
		"version counters, which kine doesn't store: a key that was ever updated gets version 2")
	if len(c.Leases) > 0 {
		c.Omitted = append(c.Omitted,
			"lease IDs and remaining times, which kine doesn't store: each key with a TTL gets a new lease")
	}
	return nil
}

func freshLease(id, ttl int64) snapshot.Lease {
	return snapshot.Lease{ID: id, TTL: ttl, Remaining: time.Duration(ttl) * time.Second}
}

func (s *source) readRevisions(ctx context.Context, h *snapshot.Header) error {
	var last, compacted sql.NullInt64
	if err := s.tx.QueryRowContext(ctx, "SELECT max(id) FROM kine").Scan(&last); err != nil {
		return fmt.Errorf("read the table kine: %w", err)
	}
	// There may be several such rows, and kine takes the greatest revision. "+ 0" keeps PostgreSQL
	// from walking the whole index of prev_revision in search of the name.
	const compactedSQL = "SELECT max(prev_revision + 0) FROM kine WHERE name = '" + compactName + "'"
	if err := s.tx.QueryRowContext(ctx, compactedSQL).Scan(&compacted); err != nil {
		return fmt.Errorf("read the compacted revision: %w", err)
	}
	h.Revision = max(last.Int64, 1)
	if compacted.Int64 > 0 && compacted.Int64 <= h.Revision {
		h.Compacted = compacted.Int64
	}
	return nil
}

// kineKey converts a row that kine wrote. Its revisions are row IDs. kine doesn't count versions: 2
// means changed since it was created.
func kineKey(name string, id, create int64, created bool) liveKey {
	k := liveKey{Key: name, Create: create, Mod: id, Version: 2, id: id}
	if created || create < 1 || create >= id { // some releases of kine don't store it
		k.Create, k.Version = id, 1
	}
	if name == compactAPIName {
		k.Key, k.versioned = compactName, true
	}
	return k
}

// sortContent puts keys and leases in the order of a snapshot, whatever the database's collation.
func (s *source) sortContent(c *snapshot.Content) {
	slices.SortFunc(s.keys, func(a, b liveKey) int { return cmp.Compare(a.Key, b.Key) })
	slices.SortFunc(c.Leases, func(a, b snapshot.Lease) int { return cmp.Compare(a.ID, b.ID) })
}

// batchRows and batchBytes limit the values that one query reads, unless a single one is larger.
const batchRows, batchBytes = 500, 8 << 20

// rows yields the keys with their values.
func (s *source) rows(ctx context.Context, yield func(snapshot.Row) error) error {
	for rest := s.keys; len(rest) > 0; {
		n := 1
		for size := rest[0].bytes; n < min(len(rest), batchRows) && size+rest[n].bytes <= batchBytes; n++ {
			size += rest[n].bytes
		}
		values, err := s.values(ctx, rest[:n])
		if err != nil {
			return fmt.Errorf("read the values: %w", err)
		}
		for _, k := range rest[:n] {
			value, ok := values[k.id]
			if !ok {
				return fmt.Errorf("row %d of key %q is missing: %s", k.id, k.Key, damagedAdvice)
			}
			if err := yield(k.withValue(value)); err != nil {
				return err
			}
		}
		rest = rest[n:]
	}
	return nil
}

func (s *source) values(ctx context.Context, keys []liveKey) (map[int64][]byte, error) {
	var ids []byte
	for _, k := range keys {
		ids = strconv.AppendInt(append(ids, ','), k.id, 10)
	}
	rows, err := s.tx.QueryContext(ctx, "SELECT k.id, "+s.value+" FROM kine k WHERE k.id IN ("+string(ids[1:])+")")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	values := make(map[int64][]byte, len(keys))
	for rows.Next() {
		var id int64
		var value []byte
		if err := rows.Scan(&id, &value); err != nil {
			return nil, err
		}
		values[id] = value
	}
	return values, rows.Err()
}

func (k liveKey) withValue(stored []byte) snapshot.Row {
	r := k.Row
	r.Value = stored
	if k.versioned {
		var version int64
		version, r.Value = kinetable.DecodeVersion(stored)
		if r.Create < r.Mod {
			r.Version = max(version, r.Version)
		}
	}
	return r
}
