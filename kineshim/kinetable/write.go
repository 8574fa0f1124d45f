package kinetable

import (
	"fmt"
	"math"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"kineshim/kineshim/kinetable/pgencode"
	"kineshim/kineshim/kinetable/rowname"
	"kineshim/kineshim/kinetable/schema"
)

const (
	// maxStatementBytes and maxStatementRows limit one INSERT. PostgreSQL holds several copies of a
	// whole message in memory, and messages can't exceed 1 GB.
	maxStatementBytes = 16 << 20
	maxStatementRows  = 2000
	// maxKeptBuffer is the largest buffer that is reused for the next batch.
	maxKeptBuffer = 4 << 20

	// chainSetting is a setting of the writing session in which each batch stores its number,
	// within its transaction. If a batch fails, PostgreSQL still executes the batches behind it in
	// the pipeline. They then find a number other than their predecessor's and fail too, so no
	// batch is committed without those before it.
	chainSetting = "kineshim.batch"

	kineColumns = "id, name, created, deleted, create_revision, prev_revision, lease, value, old_value"
	ourColumns  = "ks_revision, ks_version, ks_create, ks_lease, ks_key"
	// attemptColumn is ours too, but only Write stores it.
	attemptColumn = "ks_attempt"
)

// chain is an SQL condition that is true if the previous batch was committed, and an error
// otherwise. The error comes from the cast. It contains set_config because PostgreSQL never
// evaluates volatile functions ahead of time.
const chain = `CASE WHEN current_setting('` + chainSetting + `') = %[1]s THEN set_config('` +
	chainSetting + `', %[2]s, false) = %[2]s
	ELSE set_config('` + chainSetting + `', 'the batch before it was not committed', true)::boolean END`

// The statements that the writing connection prepares.
const (
	insertOne  = "ks_insert_one"
	insertMany = "ks_insert_many"
	link       = "ks_link"
	compact    = "ks_compact"
	leases     = "ks_leases"
	revoke     = "ks_revoke"
	setState   = "ks_state"
	setLast    = "ks_set_last"
	unlock     = "ks_unlock"
)

// oldValue is the value of the row with an ID. If damage has removed that row, the division fails the
// batch. Otherwise both servers would store an empty old value.
const oldValue = `(SELECT p.value FROM (SELECT) one LEFT JOIN kine p ON p.id = %[1]s
	WHERE 1 / (p.id IS NOT DISTINCT FROM %[1]s)::int = 1)`

func writeStatements(sequence string) map[string]string {
	sequence = schema.Quote(sequence)
	const insert = `INSERT INTO kine (` + kineColumns + `, ` + ourColumns + `, ` + attemptColumn + `, ` +
		schema.DigestColumn + `)`
	return map[string]string{
		insertOne: insert + ` SELECT
			CASE WHEN ` + fmt.Sprintf(chain, "$15::text", "$16::text") + ` THEN setval(` + sequence + `, $1::bigint) END,
			$2::text, $3::int, $4::int, $5::bigint, $6::bigint, $7::int, $8::bytea,
			CASE WHEN $17::bool THEN ` + fmt.Sprintf(oldValue, "$6") + ` ELSE $9::bytea END,
			$10::bigint, $11::bigint, $12::bigint, $13::bigint, $14::bytea, $18::bigint, $19::bigint`,
		insertMany: insert + ` SELECT
			u.id, u.name, u.created, u.deleted, u.create_revision, u.prev_revision, u.lease, u.value,
			CASE WHEN u.fetch_old THEN ` + fmt.Sprintf(oldValue, "u.prev_revision") + ` ELSE u.old_value END,
			u.ks_revision, u.ks_version, u.ks_create, u.ks_lease, u.ks_key, u.ks_attempt,
			CASE WHEN u.id = $18 THEN $20::bigint END
			FROM (SELECT ` + fmt.Sprintf(chain, "$15::text", "$16::text") + ` AS linked,
				setval(` + sequence + `, $18::bigint) AS last OFFSET 0) s,
			(SELECT unnest($1::bigint[]) AS id, unnest($2::text[]) AS name, unnest($3::int[]) AS created,
				unnest($4::int[]) AS deleted,
				unnest($5::bigint[]) AS create_revision, unnest($6::bigint[]) AS prev_revision, unnest($7::int[]) AS lease,
				unnest($8::bytea[]) AS value, unnest($9::bytea[]) AS old_value, unnest($10::bigint[]) AS ks_revision,
				unnest($11::bigint[]) AS ks_version, unnest($12::bigint[]) AS ks_create, unnest($13::bigint[]) AS ks_lease,
				unnest($14::bytea[]) AS ks_key, unnest($17::bool[]) AS fetch_old, unnest($19::bigint[]) AS ks_attempt) u
					WHERE s.linked AND s.last IS NOT NULL`,
		link: `SELECT ` + fmt.Sprintf(chain, "$1::text", "$2::text"),
		// prev_revision, which kine uses, doesn't change here: see Sweep.
		compact: `UPDATE kine SET ks_key = $1::bytea WHERE name = '` + rowname.Compact + `'`,
		leases: `INSERT INTO kineshim_lease (id, ttl, expires_ms) SELECT *
			FROM unnest($1::bigint[], $2::bigint[], $3::bigint[])
			ON CONFLICT (id) DO UPDATE SET ttl = EXCLUDED.ttl, expires_ms = EXCLUDED.expires_ms`,
		revoke: `DELETE FROM kineshim_lease WHERE id = ANY ($1::bigint[])`,
		setState: `UPDATE kineshim_state SET lease_clock_ms = GREATEST(lease_clock_ms, $1::bigint),
			access = coalesce($2::bytea, access), digest = $3::bytea, ` + keepDigest,
		setLast: `SELECT setval(` + sequence + `, $1::bigint)`,
		unlock:  `SELECT pg_advisory_unlock_all()`,
	}
}

// Write sends a batch without waiting for those before it, of which at most 256 may be unreported.
// The batch is committed when Done reports it. An error means that the Store has failed. Write
// keeps nothing of b. A batch for which PostgreSQL lacks memory is retried, if it is the only one in flight.
func (s *Store) Write(b Batch) error {
	if err := s.Why(); err != nil {
		return err
	}
	p := s.pipeline
	p.sending.Lock()
	defer p.sending.Unlock()

	p.out.Buf, p.counts = p.out.Buf[:0], nil
	before := p.batch
	p.batch++
	if len(b.Rows) == 0 {
		at := p.out.Bind(link, 2)
		p.link(before, p.batch)
		p.out.Execute(at)
		p.counts = append(p.counts, noCount)
	}
	if p.digest != nil {
		p.digest.apply(b)
	}
	rows := b.Rows
	for first := 0; first < len(rows); before = p.batch {
		n := chunk(rows[first:])
		var at int
		if n == 1 {
			at = p.insertOne(s.naming, rows, first, before)
		} else {
			at = p.insertMany(s.naming, rows, first, n, before)
		}
		if first+n == len(rows) {
			p.digest.writeSum(&p.out, &b)
		} else {
			p.out.Null()
		}
		p.out.Execute(at)
		p.counts = append(p.counts, int64(n))
		first += n
		p.lastID.Store(rows[first-1].ID)
	}
	if b.Compact != 0 {
		at := p.out.Bind(compact, 1)
		p.out.Bytes(target(b.Compact, b.CompactRevision))
		p.out.Execute(at)
		p.counts = append(p.counts, 1)
	}
	p.leases(b)
	p.state(&b)
	p.out.Sync()
	return p.send(expected{counts: p.counts})
}

// Done waits for the oldest batch that it hasn't reported yet, or for the next one. It returns nil
// only if PostgreSQL has confirmed the commit without a warning about synchronous replication. An
// error means that the Store has failed: this batch and all later ones may or may not be committed.
func (s *Store) Done() error { return s.pipeline.done() }

// chunk returns how many of the rows go into the next statement.
func chunk(rows []Row) int {
	size := 0
	for i := range rows {
		size += len(rows[i].Key) + len(rows[i].Value) + len(rows[i].OldValue)
		if i > 0 && size > maxStatementBytes || i == maxStatementRows {
			return i
		}
	}
	return len(rows)
}

// link writes the two values of the chain.
func (p *pipeline) link(before, batch int64) {
	var digits [20]byte
	p.out.Bytes(decimal(digits[:0], before))
	p.out.Bytes(decimal(digits[:0], batch))
}

// insertOne begins the statement for rows[i]. The digest must follow, then execute with the result.
func (p *pipeline) insertOne(n rowname.Naming, rows []Row, i int, before int64) (at int) {
	w := &p.out
	r := stored(n, rows, i)
	at = w.Bind(insertOne, 19)
	r.encode(w, 8, 8)
	p.link(before, p.batch)
	w.Boolean(r.fetch)
	w.NonZero(r.attempt)
	return at
}

// insertMany is insertOne for rows[first:first+count], in one array for each column.
func (p *pipeline) insertMany(n rowname.Naming, rows []Row, first, count int, before int64) (at int) {
	w := &p.out
	all := make([]storedRow, count)
	for i := range all {
		all[i] = stored(n, rows, first+i)
	}
	at = w.Bind(insertMany, 20)
	column(w, pgtype.Int8OID, all, func(w *pgencode.Buffer, r *storedRow) { w.Bigint(r.id) })
	column(w, pgtype.TextOID, all, func(w *pgencode.Buffer, r *storedRow) { w.Text(r.name) })
	column(w, pgtype.Int4OID, all, func(w *pgencode.Buffer, r *storedRow) { w.Integer(r.created) })
	column(w, pgtype.Int4OID, all, func(w *pgencode.Buffer, r *storedRow) { w.Integer(r.deleted) })
	column(w, pgtype.Int8OID, all, func(w *pgencode.Buffer, r *storedRow) { w.Bigint(r.createRevision) })
	column(w, pgtype.Int8OID, all, func(w *pgencode.Buffer, r *storedRow) { w.Bigint(r.prevRevision) })
	column(w, pgtype.Int4OID, all, func(w *pgencode.Buffer, r *storedRow) { w.Integer(r.lease) })
	column(w, pgtype.ByteaOID, all, func(w *pgencode.Buffer, r *storedRow) { w.NonEmpty(r.value) })
	column(w, pgtype.ByteaOID, all, func(w *pgencode.Buffer, r *storedRow) { w.NonEmpty(r.oldValue) })
	column(w, pgtype.Int8OID, all, func(w *pgencode.Buffer, r *storedRow) { w.NonZero(r.ksRevision) })
	column(w, pgtype.Int8OID, all, func(w *pgencode.Buffer, r *storedRow) { w.NonZero(r.ksVersion) })
	column(w, pgtype.Int8OID, all, func(w *pgencode.Buffer, r *storedRow) { w.NonZero(r.ksCreate) })
	column(w, pgtype.Int8OID, all, func(w *pgencode.Buffer, r *storedRow) { w.NonZero(r.ksLease) })
	column(w, pgtype.ByteaOID, all, func(w *pgencode.Buffer, r *storedRow) { r.encodeKey(w) })
	p.link(before, p.batch)
	column(w, pgtype.BoolOID, all, func(w *pgencode.Buffer, r *storedRow) {
		if r.fetch {
			w.Boolean(true)
		} else {
			w.Null()
		}
	})
	w.Bigint(all[count-1].id)
	column(w, pgtype.Int8OID, all, func(w *pgencode.Buffer, r *storedRow) { w.NonZero(r.attempt) })
	return at
}

// column writes an array, or NULL if all its elements are: the statement treats both alike.
func column(w *pgencode.Buffer, oid uint32, all []storedRow, one func(*pgencode.Buffer, *storedRow)) {
	at := w.Array(oid, len(all))
	first := len(w.Buf)
	for i := range all {
		one(w, &all[i])
	}
	if len(w.Buf) == first+4*len(all) {
		w.Buf = w.Buf[:at-4]
		w.Null()
		return
	}
	w.EndArray(at)
}

// leases adds the statements for the batch's leases.
func (p *pipeline) leases(b Batch) {
	w := &p.out
	if len(b.Revoked) > 0 {
		at := w.Bind(revoke, 1)
		w.Bigints(b.Revoked)
		w.Execute(at)
		p.counts = append(p.counts, noCount)
	}
	if len(b.Leases) > 0 {
		ids, ttls, expires := leaseColumns(b.Leases)
		at := w.Bind(leases, 3)
		w.Bigints(ids)
		w.Bigints(ttls)
		w.Bigints(expires)
		w.Execute(at)
		p.counts = append(p.counts, int64(len(ids)))
	}
}

// state adds the statement for the lease clock, the access control and the digests, if it is needed.
func (p *pipeline) state(b *Batch) {
	if len(b.Revoked)+len(b.Leases) == 0 && b.LeaseClock == 0 && b.Access == nil && b.Compact == 0 {
		return
	}
	w := &p.out
	at := w.Bind(setState, 3)
	w.Bigint(b.LeaseClock.Milliseconds())
	if b.Access != nil {
		w.Bytes(b.Access)
	} else {
		w.Null()
	}
	p.digest.writeStored(w, b, p.lastID.Load())
	w.Execute(at)
	p.counts = append(p.counts, 1)
}

// closing writes the two statements for Close: they set kine's next ID, and release the locks.
func (p *pipeline) closing() {
	if last := p.lastID.Load(); last > 0 {
		at := p.out.Bind(setLast, 1)
		p.out.Bigint(last)
		p.out.Execute(at)
	} else { // the table was never loaded
		at := p.out.Bind(revoke, 1)
		p.out.Bigints([]int64{0})
		p.out.Execute(at)
	}
	p.out.Execute(p.out.Bind(unlock, 0))
	p.out.Sync()
}

// leaseColumns returns the leases by column. Of several with the same ID, it keeps the last,
// because one statement can't change a row twice.
func leaseColumns(all []LeaseRow) (ids, ttls, expires []int64) {
	at := make(map[int64]int, len(all))
	for _, l := range all {
		i, again := at[l.ID]
		if !again {
			i = len(ids)
			at[l.ID] = i
			ids, ttls, expires = append(ids, 0), append(ttls, 0), append(expires, 0)
		}
		ids[i], ttls[i], expires[i] = l.ID, l.TTL, roundUp(l.Expires)
	}
	return ids, ttls, expires
}

// roundUp converts to milliseconds, rounded up, so that a lease never expires early.
func roundUp(d time.Duration) int64 {
	if d > math.MaxInt64-time.Millisecond {
		return d.Milliseconds()
	}
	return (d + time.Millisecond - 1).Milliseconds()
}
