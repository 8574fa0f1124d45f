package kinetable

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"
	"github.com/jackc/pgx/v5"

	"kineshim/internal/damage"
	"kineshim/kineshim/kinetable/pgencode"
	"kineshim/kineshim/kinetable/schema"
)

// PostgreSQL accepts a page that is all zeros, or that has its contents of an hour ago. So each batch
// commits digests, by which a load shows that the table is what was written. The native engine's
// design document has the reasons.
//
//   - The batch's last row has the digest of the keys, plus the hash of the access control.
//   - A batch that changes leases or access control, or that compacts, stores a storedDigest in the
//     state. It replaces the row's digest, because a compaction may delete the newest rows.
//
// They count only if the state's digest_xid is the transaction that last wrote the state, and kine's
// indexes don't exist. An older engine updates the state when it starts, and kine creates its indexes.

// keepDigest is the assignment by which an update of the state keeps the digests valid.
const keepDigest = "digest_xid = pg_current_xact_id()::xid"

// Digest is what the rows of a load must add up to. It is zero if the table has none, because an
// older version or kine has written it last.
type Digest struct {
	Known bool
	// Keys is the last Batch.Digest.
	Keys uint64
	// No row after CompleteAfter is compacted, and the IDs that follow it have no gaps.
	CompleteAfter int64
}

// storedDigest is the state's column digest. It is a stored format.
type storedDigest struct {
	Row           int64  // the last row at the time
	Sum           uint64 // what that row's digest column would be
	Leases        uint64 // the sum of leaseHash
	CompleteAfter int64
}

func leaseHash(id, ttl, expiresMS int64) uint64 {
	var b [24]byte
	binary.BigEndian.PutUint64(b[0:], uint64(id))
	binary.BigEndian.PutUint64(b[8:], uint64(ttl))
	binary.BigEndian.PutUint64(b[16:], uint64(expiresMS))
	return xxhash.Sum64(b[:])
}

// runningDigest is what the writer needs to extend the digests.
type runningDigest struct {
	leases        map[int64]uint64 // leaseHash by ID
	leaseSum      uint64
	access        uint64
	completeAfter int64
}

// KeepDigests makes all later batches store digests. meta is what the table was loaded with, or what
// Fork returned. The next batch must change a lease, and only then is the table verifiable.
func (s *Store) KeepDigests(meta Meta) {
	d := &runningDigest{
		leases: make(map[int64]uint64, len(meta.Leases)), access: xxhash.Sum64(meta.Access), completeAfter: meta.LastID,
	}
	if meta.Digest.Known {
		d.completeAfter = meta.Digest.CompleteAfter
	}
	d.apply(Batch{Leases: meta.Leases})
	s.pipeline.digest = d
}

// apply takes a batch's leases and access control.
func (d *runningDigest) apply(b Batch) {
	for _, id := range b.Revoked {
		d.leaseSum -= d.leases[id]
		delete(d.leases, id)
	}
	for _, l := range b.Leases {
		hash := leaseHash(l.ID, l.TTL, roundUp(l.Expires))
		d.leaseSum += hash - d.leases[l.ID]
		d.leases[l.ID] = hash
	}
	if b.Access != nil {
		d.access = xxhash.Sum64(b.Access)
	}
}

// writeSum writes the value of the digest column for the batch's last row. d may be nil.
func (d *runningDigest) writeSum(w *pgencode.Buffer, b *Batch) {
	if d == nil {
		w.Null()
		return
	}
	w.Bigint(int64(b.Digest + d.access))
}

// writeStored writes the state's digest after a batch. d may be nil.
func (d *runningDigest) writeStored(w *pgencode.Buffer, b *Batch, lastID int64) {
	if d == nil {
		w.Null()
		return
	}
	at := w.Open()
	for _, v := range [...]int64{lastID, int64(b.Digest + d.access), int64(d.leaseSum), d.completeAfter} {
		w.Int64(v)
	}
	w.Close(at, 0)
}

// stateSQL returns the state, the leases and the newest row from one snapshot. It reads the leases
// through their index, so that their digest covers that too.
const stateSQL = `SELECT s.lease_clock_ms, s.identity_upto, s.access,
	CASE WHEN s.digest_xid = s.xmin AND to_regclass('` + schema.KineUniqueIndex + `') IS NULL THEN s.digest END,
	coalesce(k.id, 0)::bigint, k.` + schema.DigestColumn + `, l.ids, l.ttls, l.expires
	FROM kineshim_state s
	LEFT JOIN (SELECT id, ` + schema.DigestColumn + ` FROM kine ORDER BY id DESC LIMIT 1) k ON true,
	(SELECT array_agg(id) AS ids, array_agg(ttl) AS ttls, array_agg(expires_ms) AS expires
		FROM (SELECT * FROM kineshim_lease ORDER BY id) ordered) l`

// errNoState is for a state table that is empty. It is created together with its row.
var errNoState = damage.Mismatch("the table %s has lost its row", schema.StateTable)

// state is the result of stateSQL.
type state struct {
	// meta has the lease clock, the leases and the access control. Its Digest doesn't know about
	// compactions yet.
	meta         Meta
	identityUpto int64
	newestID     int64
	// reachedID is a row that the table is known to have reached.
	reachedID int64
}

// readState reads the state. If there are digests, it checks the leases.
func readState(ctx context.Context, conn *pgx.Conn) (state, error) {
	var (
		s                  state
		clockMS            int64
		encoded            []byte
		newestSum          *int64
		ids, ttls, expires []int64
	)
	err := conn.QueryRow(ctx, stateSQL).Scan(&clockMS, &s.identityUpto, &s.meta.Access, &encoded,
		&s.newestID, &newestSum, &ids, &ttls, &expires)
	if errors.Is(err, pgx.ErrNoRows) {
		err = errNoState
	}
	if err != nil {
		return s, fmt.Errorf("read the state: %w", err)
	}
	s.meta.LeaseClock, s.meta.Leases = milliseconds(clockMS), make([]LeaseRow, len(ids))
	var leaseSum uint64
	for i, id := range ids {
		s.meta.Leases[i] = LeaseRow{ID: id, TTL: ttls[i], Expires: milliseconds(expires[i])}
		leaseSum += leaseHash(id, ttls[i], expires[i])
	}
	if encoded == nil {
		return s, nil
	}
	var stored storedDigest
	switch _, err := binary.Decode(encoded, binary.BigEndian, &stored); {
	case err != nil:
		return s, damage.Mismatch("the stored digest has %d bytes", len(encoded))
	case leaseSum != stored.Leases:
		return s, damage.Mismatch("the %d key leases don't match their digest", len(ids))
	case s.newestID > stored.Row && newestSum == nil:
		return s, damage.Mismatch("the rows that were committed with row %d are missing", s.newestID)
	case s.newestID > stored.Row:
		stored.Sum = uint64(*newestSum)
	}
	s.reachedID = stored.Row
	s.meta.Digest = Digest{
		Known: true, Keys: stored.Sum - xxhash.Sum64(s.meta.Access), CompleteAfter: stored.CompleteAfter,
	}
	return s, nil
}

// finishDigest completes the Digest of a load that began with this state.
func (s *state) finishDigest(m *Meta, compactedID int64) error {
	if m.Digest = s.meta.Digest; !m.Digest.Known {
		return nil
	}
	if m.LastID < s.reachedID {
		return damage.Mismatch("the table ends at row %d, but had reached row %d", m.LastID, s.reachedID)
	}
	m.Digest.CompleteAfter = max(m.Digest.CompleteAfter, compactedID)
	return nil
}
