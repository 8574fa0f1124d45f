package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/kineshim/snapshot"
)

// leasesTimeout limits reading all leases, which only the primary knows.
const leasesTimeout = 5 * time.Minute

// allLeases returns the leases by ascending ID.
func (m *Manager) allLeases(ctx context.Context) ([]snapshot.Lease, error) {
	ctx, cancel := context.WithTimeout(ctx, leasesTimeout)
	defer cancel()
	listed, err := m.Leases.LeaseLeases(ctx, &etcdserverpb.LeaseLeasesRequest{})
	if err != nil {
		return nil, fmt.Errorf("list the leases: %w", err)
	}
	var ids []int64
	for _, l := range listed.Leases {
		ids = append(ids, l.ID)
	}
	slices.Sort(ids)
	return m.readLeases(ctx, ids)
}

// lookUpLeases returns those of the leases that the primary describes in time. Changes must be
// stored even if there is no primary, and a restore gives an unknown lease a default TTL.
func (m *Manager) lookUpLeases(ctx context.Context, ids []int64, timeout time.Duration) []snapshot.Lease {
	ctx, cancel := context.WithTimeout(ctx, timeout+time.Duration(len(ids))*time.Millisecond)
	defer cancel()
	found, err := m.readLeases(ctx, ids)
	if err != nil {
		m.Log.Debug("backing up changes without the TTLs of their leases", "error", err)
	}
	return found
}

// readLeases skips leases that have expired. After an error, it returns those before it.
func (m *Manager) readLeases(ctx context.Context, ids []int64) (found []snapshot.Lease, _ error) {
	for _, id := range ids {
		r, err := m.Leases.LeaseTimeToLive(ctx, &etcdserverpb.LeaseTimeToLiveRequest{ID: id})
		if err != nil {
			return found, fmt.Errorf("read a lease: %w", err)
		}
		if r.GrantedTTL > 0 {
			left := time.Duration(max(min(r.TTL+1, r.GrantedTTL), 0)) * time.Second // TTL is rounded down
			found = append(found, snapshot.Lease{ID: id, TTL: r.GrantedTTL, Remaining: left})
		}
	}
	return found, nil
}
