package diskfaults

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	dataPrefix = "/registry/data/"
	dataKeys   = 300
	// The ballast is larger than the value cache, but takes little space in the table.
	ballastPrefix            = "/registry/ballast/"
	ballastKeys, ballastSize = 10, 1 << 20
	// leaseTTL outlasts any run, in seconds.
	leaseTTL                   = 1_000_000
	maxLeases, maxUsers        = 12, 4
	shopRows, shopRowsPerWrite = 2000, 100
)

// entry is a key's state, with a checksum in place of its value.
type entry struct {
	Key                         string
	Sum                         uint32
	Create, Mod, Version, Lease int64
}

func entryOf(kv *mvccpb.KeyValue) entry {
	if kv == nil {
		return entry{}
	}
	return entry{string(kv.Key), crc32.ChecksumIEEE(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease}
}

// change is an event of a watch. A deletion has only a key and a revision.
type change struct{ Now, Before entry }

// model is what the cluster has acknowledged, apart from the load's writes. It is computed from the
// requests, and never read back from the cluster.
type model struct {
	keys map[string]entry
	// history has the changes since the last compaction.
	history     []change
	compactedAt time.Time
	leases      []int64
	// users each have a role of the same name, which may read the key of that name.
	users []string
	// serial numbers the users.
	serial int64
	// sold has the application's rows, by their primary key.
	sold [shopRows]int
}

func newModel() *model { return &model{keys: map[string]entry{}} }

func (m *model) put(key, value string, lease, revision int64) {
	before, exists := m.keys[key]
	now := entry{key, crc32.ChecksumIEEE([]byte(value)), before.Create, revision, before.Version + 1, lease}
	if !exists {
		now.Create = revision
	}
	m.keys[key], m.history = now, append(m.history, change{now, before})
}

func (m *model) delete(key string, revision int64) {
	if before, exists := m.keys[key]; exists {
		delete(m.keys, key)
		m.history = append(m.history, change{entry{Key: key, Mod: revision}, before})
	}
}

// sorted returns the keys in order.
func (m *model) sorted() (all []entry) {
	for _, key := range slices.Sorted(maps.Keys(m.keys)) {
		all = append(all, m.keys[key])
	}
	return all
}

// attached returns a lease's keys in order.
func (m *model) attached(lease int64) (keys []string) {
	for _, e := range m.sorted() {
		if e.Lease == lease {
			keys = append(keys, e.Key)
		}
	}
	return keys
}

func newRand(seed, stream uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, stream)) }

// randomValue returns an incompressible value.
func randomValue(rng *rand.Rand, size int) string {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return string(b)
}

// populate fills a new cluster.
func (r *rig) populate() {
	rng, primary := newRand(0, 0), r.primary()
	for i := range ballastKeys {
		_, err := r.clients[primary].Put(r.ctx, fmt.Sprint(ballastPrefix, i), strings.Repeat("b", ballastSize))
		r.must(err)
	}
	r.retry("create the application's table", func(ctx context.Context) error {
		_, err := execute(ctx, r.shopDSN(primary), fmt.Sprintf(`
			CREATE TABLE IF NOT EXISTS sold (id int PRIMARY KEY, n int, note text);
			INSERT INTO sold SELECT i, 0, md5(i::text) FROM generate_series(0, %d) i ON CONFLICT DO NOTHING`, shopRows-1))
		return err
	})
	for range maxLeases {
		r.changeLeases(primary)
	}
	for range maxUsers {
		r.changeUsers(primary)
	}
	r.writeKeys(rng, primary, 2*dataKeys)
}

// write changes data of every kind.
func (r *rig) write(rng *rand.Rand, primary string) {
	r.changeLeases(primary)
	r.changeUsers(primary)
	r.writeKeys(rng, primary, dataKeys/4)
	first, n := rng.IntN(shopRows-shopRowsPerWrite), 1+rng.IntN(1000)
	r.retry("the application writes", func(ctx context.Context) error {
		_, err := execute(ctx, r.shopDSN(primary),
			fmt.Sprintf("UPDATE sold SET n = %d WHERE id >= %d AND id < %d", n, first, first+shopRowsPerWrite))
		return err
	})
	for i := range shopRowsPerWrite {
		r.model.sold[first+i] = n
	}
}

// writeKeys puts and deletes n keys, in transactions of up to 8.
func (r *rig) writeKeys(rng *rand.Rand, node string, n int) {
	m := r.model
	for n > 0 {
		var ops []clientv3.Op
		var apply []func(revision int64)
		for _, i := range rng.Perm(dataKeys)[:min(n, 1+rng.IntN(8))] {
			key, size, lease := fmt.Sprintf("%s%03d", dataPrefix, i), 100+rng.IntN(1200), int64(0)
			switch rng.IntN(8) {
			case 0:
				ops = append(ops, clientv3.OpDelete(key))
				apply = append(apply, func(revision int64) { m.delete(key, revision) })
				continue
			case 1, 2: // stored in the TOAST table
				size = 5000 + rng.IntN(15000)
			case 3:
				lease = m.leases[rng.IntN(len(m.leases))]
			}
			value := randomValue(rng, size)
			ops = append(ops, clientv3.OpPut(key, value, clientv3.WithLease(clientv3.LeaseID(lease))))
			apply = append(apply, func(revision int64) { m.put(key, value, lease, revision) })
		}
		resp, err := r.clients[node].Txn(r.ctx).Then(ops...).Commit()
		r.must(err)
		for _, f := range apply {
			f(resp.Header.Revision)
		}
		n -= len(ops)
	}
}

// put writes one key of the model, and returns the revision.
func (r *rig) put(node, name, value string) int64 {
	resp, err := r.clients[node].Put(r.ctx, dataPrefix+name, value)
	r.must(err)
	r.model.put(dataPrefix+name, value, 0, resp.Header.Revision)
	return resp.Header.Revision
}

// changeLeases grants a lease, and revokes the oldest one if there are too many.
func (r *rig) changeLeases(node string) {
	m := r.model
	granted, err := r.clients[node].Grant(r.ctx, leaseTTL)
	r.must(err)
	if m.leases = append(m.leases, int64(granted.ID)); len(m.leases) > maxLeases {
		r.revokeOldestLease(node)
	}
}

func (r *rig) revokeOldestLease(node string) {
	m := r.model
	revoked, err := r.clients[node].Revoke(r.ctx, clientv3.LeaseID(m.leases[0]))
	r.must(err)
	for _, key := range m.attached(m.leases[0]) {
		m.delete(key, revoked.Header.Revision)
	}
	m.leases = m.leases[1:]
}

// changeUsers adds a user with a role, and deletes the oldest ones if there are too many.
func (r *rig) changeUsers(node string) {
	m, c := r.model, r.clients[node]
	m.serial++
	name := fmt.Sprintf("user%05d", m.serial)
	done := func(_ any, err error) { r.must(err) }
	done(c.RoleAdd(r.ctx, name))
	done(c.RoleGrantPermission(r.ctx, name, name, "", clientv3.PermissionType(clientv3.PermRead)))
	done(c.UserAddWithOptions(r.ctx, name, "", &clientv3.UserAddOptions{NoPassword: true}))
	done(c.UserGrantRole(r.ctx, name, name))
	if m.users = append(m.users, name); len(m.users) > maxUsers {
		done(c.UserDelete(r.ctx, m.users[0]))
		done(c.RoleDelete(r.ctx, m.users[0]))
		m.users = m.users[1:]
	}
}

// compact deletes the keys of earlier loads, and discards all history.
func (r *rig) compact(node string) {
	c := r.clients[node]
	resp, err := c.Delete(r.ctx, "/registry/load/", clientv3.WithPrefix())
	r.must(err)
	_, err = c.Compact(r.ctx, resp.Header.Revision, clientv3.WithCompactPhysical())
	if rpctypes.Error(err) != rpctypes.ErrCompacted {
		r.must(err)
	}
	r.model.history, r.model.compactedAt = nil, time.Now()
}
