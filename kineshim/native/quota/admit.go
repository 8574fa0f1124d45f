package quota

import (
	"strings"

	"kineshim/internal/bytesize"
	"kineshim/kineshim/kinetable/rowname"
	"kineshim/kineshim/mvcc"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The few keys with these prefixes are never refused.
const (
	// ownPrefix has kineshim's settings, rolling restarts, and the catalog of volumes' backups.
	ownPrefix = "/kineshim/"
	// apiServerPrefix has a key for each running API server, which expires when that stops. Without it,
	// pods can't reach the API server, including the controllers that delete objects.
	apiServerPrefix = "/registry/masterleases/"
)

// CheckPut refuses a key that doesn't exist, if there is no memory for it. Call it in the sequencer.
func (g *Guard) CheckPut(key []byte) error {
	if !g.refuses(g.Keys.Size()) {
		return nil
	}

	name := string(key)
	head, found := g.Keys.Index.Head(name)
	exists := found && !head.Deleted
	isEssential := name == rowname.CompactKey || strings.HasPrefix(name, ownPrefix) ||
		strings.HasPrefix(name, apiServerPrefix)
	if exists || isEssential {
		return nil
	}
	return rpctypes.ErrGRPCNoSpace
}

// refuses reports whether new keys are refused at this size.
func (g *Guard) refuses(size mvcc.Size) bool {
	l := g.limits.Load()
	// The newest revision's tombstones outlast any compaction. If they are all that is left, only a new
	// key can advance the revision.
	canShrink := g.Keys.SweptRev.Load() < g.Keys.Committed()
	return l.isFull(size, g.full.Load()) || l.isOverCeiling(size) && canShrink
}

// DeleteCost returns the working memory that a key's deletion takes until it is committed: its row, its
// event, and their encodings for PostgreSQL and the standby.
// That is several times what the key takes in the index.
func DeleteCost(key string) int64 { return 1200 + 6*int64(len(key)) }

// CheckDelete refuses to delete so many keys in one revision that it would exhaust the memory. cost is
// the sum of their DeleteCost.
func (g *Guard) CheckDelete(keys, cost int64) error {
	if keys <= 1 {
		return nil
	}

	l := g.limits.Load()
	if cost <= l.deletable(g.Keys.Size()) {
		return nil
	}
	// More may fit now, but each request's tombstones leave less for the next one.
	advised := max(l.alwaysDeletable()/(cost/keys+1), 1)
	return status.Errorf(codes.ResourceExhausted, "etcdserver: not enough memory to delete %d keys in one request; "+
		"nothing has changed. Delete at most %d at a time", keys, advised)
}

// Restorable returns the largest size that a snapshot's keys may have in memory.
func (g *Guard) Restorable() int64 { return g.limits.Load().restorable(g.Keys.Size()) }

// RestoreError refuses a snapshot whose keys would take more than Restorable.
func (g *Guard) RestoreError(bytes int64) error {
	memory := g.limits.Load().memory
	needed := bytes * memoryPerKeyByte * 100 / warnPercent
	return status.Errorf(codes.Aborted, "the keys need about %s of memory, which is too much for %s with its %s: "+
		"give each server more than %s, and restart kineshim; nothing has changed",
		bytesize.Format(bytes), memory.Server, bytesize.Format(memory.Bytes), bytesize.Format(needed))
}
