package replica

import (
	"kineshim/kineshim/native/quota"
	"kineshim/kineshim/watch"
)

// Stats describes the replica and the engine that serves from it.
type Stats struct {
	// Loaded reports whether the replica is loaded. If not, everything else is 0.
	Loaded bool
	// Serving reports whether an engine serves here. Queued counts the operations that wait for
	// their turn, InFlight the batches sent to PostgreSQL, Leases the active leases.
	Serving                  bool
	Queued, InFlight, Leases int
	// Revision is the newest durable revision. Reads below Compacted are refused; -1 refuses none.
	Revision, Compacted int64
	// Keys and Revisions count the index's keys, including deleted ones that aren't compacted yet,
	// and their versions.
	Keys, Revisions int
	// CacheBytes is the size of the values in memory. CacheHits and CacheMisses count since the
	// replica was loaded.
	CacheBytes, CacheHits, CacheMisses int64
	Watch                              watch.Stats
}

// Usage returns the keys' memory and its limit; ok is false unless an engine serves here.
func (r *Replica) Usage() (_ quota.Usage, ok bool) {
	if e := r.serving.Load(); e != nil {
		return e.Quota.Usage(), true
	}
	return quota.Usage{}, false
}

// Stats returns the current numbers. It holds locks only briefly.
func (r *Replica) Stats() Stats {
	k := r.keys.Load()
	if k == nil {
		return Stats{}
	}
	c := k.Cache.Stats()
	s := Stats{
		Loaded: true, Revision: k.Committed(), Compacted: k.Compacted(), Keys: k.Index.Keys(), Revisions: k.Index.Revisions(),
		CacheBytes: c.Bytes, CacheHits: c.Hits, CacheMisses: c.Misses, Watch: k.Hub.Stats(),
	}
	if e := r.serving.Load(); e != nil {
		s.Serving = true
		s.Queued, s.InFlight = e.Seq.Load()
		s.Leases = e.Keys.Leases.Count()
	}
	return s
}
