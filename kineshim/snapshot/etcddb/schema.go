package etcddb

import (
	"encoding/binary"
	"errors"
	"math"

	"google.golang.org/protobuf/encoding/protowire"

	"kineshim/kineshim/snapshot"
)

// Names of etcd's buckets.
const (
	bucketKey       = "key"
	bucketMeta      = "meta"
	bucketLease     = "lease"
	bucketAlarm     = "alarm"
	bucketAuth      = "auth"
	bucketAuthUsers = "authUsers"
	bucketAuthRoles = "authRoles"
	// bucketOwn is ours. etcd keeps it, and ignores it.
	bucketOwn = "kineshim"
)

// emptyBuckets are those that etcd expects and that have nothing to do with the keys.
var emptyBuckets = []string{bucketAlarm, "cluster", "members", "members_removed"}

// Keys in the bucket meta, and in auth.
const (
	metaIndex     = "consistent_index" // the Raft entry up to which the keys are complete
	metaTerm      = "term"
	metaScheduled = "scheduledCompactRev"
	metaFinished  = "finishedCompactRev"
	metaVersion   = "storageVersion"
	authEnabled   = "authEnabled"
	authRevision  = "authRevision"
)

// Keys in our own bucket. It describes the file only if that still has the revision and raftIndex:
// an etcd that was started with it keeps the bucket.
const (
	ownCluster   = "clusterId"
	ownSoftware  = "software"
	ownTaken     = "taken" // milliseconds since 1970
	ownCompacted = "compacted"
	ownRevision  = "revision"
)

// maxText limits the strings in it.
const maxText = 1000

// storageVersion is the schema that is written.
const storageVersion = "3.6.0"

// tombstone marks the revision of a deletion.
const tombstone = 't'

// revisionBytes is the length of a revision: the revision, '_', and the number of the change in it.
// A tombstone has a mark after it.
const revisionBytes = 8 + 1 + 8

func appendRevision(b []byte, main, sub int64) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(main))
	b = append(b, '_')
	return binary.BigEndian.AppendUint64(b, uint64(sub))
}

// decodeRevision decodes a key of the bucket key. ok is false if it isn't a revision.
func decodeRevision(b []byte) (main int64, deleted, ok bool) {
	deleted = len(b) == revisionBytes+1 && b[revisionBytes] == tombstone
	if len(b) != revisionBytes && !deleted || b[8] != '_' {
		return 0, false, false
	}
	main = int64(binary.BigEndian.Uint64(b))
	return main, deleted, main >= 0
}

// Fields of mvccpb.KeyValue.
const (
	fieldKey     = 1
	fieldCreate  = 2
	fieldMod     = 3
	fieldVersion = 4
	fieldValue   = 5
	fieldLease   = 6
)

// appendRow encodes a row as a mvccpb.KeyValue, up to and without its value's bytes, which come
// last.
func appendRow(b []byte, r snapshot.Row, valueBytes int) []byte {
	b = protowire.AppendTag(b, fieldKey, protowire.BytesType)
	b = protowire.AppendString(b, r.Key)
	for _, f := range [...]struct {
		field protowire.Number
		value int64
	}{{fieldCreate, r.Create}, {fieldMod, r.Mod}, {fieldVersion, r.Version}, {fieldLease, r.Lease}} {
		if f.value != 0 {
			b = protowire.AppendTag(b, f.field, protowire.VarintType)
			b = protowire.AppendVarint(b, uint64(f.value))
		}
	}
	if valueBytes > 0 {
		b = protowire.AppendTag(b, fieldValue, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(valueBytes))
	}
	return b
}

var errNoMessage = errors.New("invalid protocol buffer")

// fieldsOf calls f with each field of a message: a number, or bytes that are part of b.
func fieldsOf(b []byte, f func(field protowire.Number, number int64, text []byte)) error {
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return errNoMessage
		}
		b = b[n:]
		switch kind {
		case protowire.VarintType:
			var v uint64
			if v, n = protowire.ConsumeVarint(b); n >= 0 {
				f(field, int64(v), nil)
			}
		case protowire.BytesType:
			var v []byte
			if v, n = protowire.ConsumeBytes(b); n >= 0 {
				f(field, 0, v)
			}
		default:
			n = protowire.ConsumeFieldValue(field, kind, b)
		}
		if n < 0 {
			return errNoMessage
		}
		b = b[n:]
	}
	return nil
}

// decodeRow decodes a mvccpb.KeyValue. The value is part of b.
func decodeRow(b []byte) (r snapshot.Row, err error) {
	var key []byte
	err = fieldsOf(b, func(field protowire.Number, number int64, text []byte) {
		switch field {
		case fieldKey:
			key = text
		case fieldCreate:
			r.Create = number
		case fieldMod:
			r.Mod = number
		case fieldVersion:
			r.Version = number
		case fieldValue:
			r.Value = text
		case fieldLease:
			r.Lease = number
		}
	})
	r.Key = string(key)
	return r, err
}

// Fields of leasepb.Lease. The third one is the remaining TTL at etcd's last checkpoint; 0 means
// the full TTL.
const (
	fieldID        = 1
	fieldTTL       = 2
	fieldRemaining = 3
)

func leaseKey(id int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(id)) }

func encodeLease(l snapshot.Lease) []byte {
	var b []byte
	// Rounded up: 0 would mean the full TTL.
	left := max(int64(math.Ceil(l.Remaining.Seconds())), 1)
	for i, n := range []int64{l.ID, l.TTL, min(left, l.TTL)} {
		b = protowire.AppendTag(b, protowire.Number(i+1), protowire.VarintType)
		b = protowire.AppendVarint(b, uint64(n))
	}
	return b
}

func decodeLease(b []byte) (l snapshot.Lease, err error) {
	left := int64(0)
	err = fieldsOf(b, func(field protowire.Number, number int64, _ []byte) {
		switch field {
		case fieldID:
			l.ID = number
		case fieldTTL:
			l.TTL = number
		case fieldRemaining:
			left = number
		}
	})
	if left <= 0 || left > l.TTL {
		left = l.TTL
	}
	l.Remaining = seconds(left)
	return l, err
}
