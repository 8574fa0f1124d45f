package kinetable

import (
	"cmp"
	"math"
	"slices"

	"kineshim/kineshim/kinetable/pgencode"
	"kineshim/kineshim/kinetable/rowname"
)

// storedRow is a row as it is stored: kine's columns as kine writes them, then ours, where 0 is
// NULL.
type storedRow struct {
	id             int64
	name           string
	created        int64
	deleted        int64
	createRevision int64
	prevRevision   int64
	lease          int64
	value          []byte // NULL if empty
	oldValue       []byte // NULL if empty
	fetch          bool   // oldValue is the value of row prevRevision

	ksRevision, ksVersion, ksCreate, ksLease int64
	key                                      string // ks_key, if escaped
	escaped                                  bool
	attempt                                  int64 // encode leaves it out
}

// stored returns rows[i] in its stored form. The rows before it belong to the same batch. At least
// one of our columns is set, which distinguishes the row from kine's. If no other is, that is
// ks_create, which means nothing in a row that creates or deletes a key.
func stored(n rowname.Naming, rows []Row, i int) storedRow {
	r := fields(n, rows, i)
	if r.attempt == 0 && r.ksRevision == 0 && r.ksVersion == 0 && r.ksCreate == 0 && r.ksLease == 0 && !r.escaped {
		r.ksCreate = rows[i].Revision
	}
	return r
}

func fields(n rowname.Naming, rows []Row, i int) storedRow {
	row := &rows[i]
	r := storedRow{id: row.ID, prevRevision: row.PrevID, key: row.Key, attempt: row.Attempt}
	r.name, r.escaped = n.Name(row.Key)
	if row.Revision != row.ID {
		r.ksRevision = row.Revision
	}
	if row.Deleted {
		r.deleted = 1
	} else {
		r.lease, r.ksLease = clip(row.TTL), row.Lease
		r.value = row.Value
		if row.Key == rowname.CompactKey {
			r.value = rowname.EncodeVersion(row.Version, row.Value)
		}
	}
	switch {
	case row.Deleted && row.OmitOld:
		// To kine and to released versions, created means that the row has no old value; without it,
		// they would send watchers an empty one. Released versions then read it from the previous
		// row, and kine sends none, as etcd does after a compaction.
		r.created = 1
		return r
	case row.Created:
		r.created = 1
		if row.Version != 1 {
			r.ksVersion = row.Version
		}
		return r
	case !row.Deleted:
		r.createRevision, r.ksVersion = row.CreateID, row.Version
		if row.CreateRevision != row.CreateID {
			r.ksCreate = row.CreateRevision
		}
	}
	r.oldValue, r.fetch = row.OldValue, row.FetchOld
	if row.FetchOld || row.Key == rowname.CompactKey { // its stored value isn't the client's
		r.oldValue, r.fetch = storedValue(rows[:i], row.PrevID)
	}
	return r
}

// storedValue returns the stored value of row id, if it is one of these rows; otherwise it must be
// fetched.
func storedValue(rows []Row, id int64) (value []byte, fetch bool) {
	i, found := slices.BinarySearchFunc(rows, id, func(r Row, id int64) int { return cmp.Compare(r.ID, id) })
	switch {
	case !found:
		return nil, id != 0
	case rows[i].Key == rowname.CompactKey && !rows[i].Deleted:
		return rowname.EncodeVersion(rows[i].Version, rows[i].Value), false
	}
	return rows[i].Value, false
}

// clip limits a TTL to what kine's int4 column can hold.
func clip(ttl int64) int64 { return min(max(ttl, 0), math.MaxInt32) }

// encode writes the columns in the order of kineColumns and ourColumns, for ID and revision columns
// of 4 or 8 bytes.
func (r *storedRow) encode(w *pgencode.Buffer, idBytes, revisionBytes int) {
	w.Sized(r.id, idBytes)
	w.Text(r.name)
	w.Integer(r.created)
	w.Integer(r.deleted)
	w.Sized(r.createRevision, revisionBytes)
	w.Sized(r.prevRevision, revisionBytes)
	w.Integer(r.lease)
	w.NonEmpty(r.value)
	w.NonEmpty(r.oldValue)
	w.NonZero(r.ksRevision)
	w.NonZero(r.ksVersion)
	w.NonZero(r.ksCreate)
	w.NonZero(r.ksLease)
	r.encodeKey(w)
}

func (r *storedRow) encodeKey(w *pgencode.Buffer) {
	if r.escaped {
		w.Text(r.key)
	} else {
		w.Null()
	}
}
