package lessor

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/kineshim/lease"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// keeper returns a leaseKeeper for a synctest bubble. It uses the bubble's time, and its commits
// succeed at once.
func keeper() *leaseKeeper {
	began := time.Now()
	return keeperAt(func() time.Duration { return time.Hour + time.Since(began) })
}

func keeperAt(boot func() time.Duration) *leaseKeeper {
	clock := lease.NewClock(time.Minute, boot)
	k := &leaseKeeper{
		leases: lease.New(clock.Now), clock: clock, log: slog.New(slog.DiscardHandler), serves: func() bool { return true },
		commits: func(context.Context) error { return nil },
		save:    func(context.Context, time.Duration) error { return nil },
	}
	k.expire = func(_ context.Context, id int64) error { return k.leases.Revoke(id) }
	return k
}

// start runs the keeper until the returned function is called.
func (k *leaseKeeper) start(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { k.run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func TestLeasesExpireOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, began := keeper(), time.Now()
		want := map[int64]time.Duration{}
		expired := map[int64]time.Duration{}
		var mu sync.Mutex // guards expired
		k.expire = func(_ context.Context, id int64) error {
			mu.Lock()
			defer mu.Unlock()
			expired[id] = time.Since(began)
			return k.leases.Revoke(id)
		}
		defer k.start(t)()
		for i, ttl := range []int64{7, 2, 3600, 30, 2} {
			synctest.Wait()
			if _, err := k.leases.Grant(int64(i+1), ttl); err != nil {
				t.Fatal(err)
			}
			want[int64(i+1)] = time.Since(began) + time.Duration(ttl)*time.Second
			time.Sleep(333 * time.Millisecond)
		}
		time.Sleep(2 * time.Hour)
		mu.Lock()
		defer mu.Unlock()
		for id, at := range want {
			if late := expired[id] - at; late < 0 || late > 2*minExpirySleep {
				t.Errorf("lease %d expired after %v, want %v", id, expired[id], at)
			}
		}
	})
}

// While the gate is closed, no lease can be renewed, although an idle engine could commit.
func TestExpiry_PausedWhileGateIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := keeper()
		var closed atomic.Bool
		k.serves = func() bool { return !closed.Load() }
		var revoked atomic.Int32
		k.expire = func(_ context.Context, id int64) error {
			if closed.Load() {
				t.Error("a lease was revoked while the gate was closed")
			}
			revoked.Add(1)
			return k.leases.Revoke(id)
		}
		defer k.start(t)()
		synctest.Wait()
		for id, ttl := range []int64{1, 5} { // one has less time left than the clock advances without a confirmation
			if _, err := k.leases.Grant(int64(id+1), ttl); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(200 * time.Millisecond)
		closed.Store(true)
		time.Sleep(time.Hour)
		if _, remaining, ok := k.leases.Get(2); revoked.Load() != 0 || !ok ||
			remaining < 5*time.Second-lease.MaxUnconfirmed-confirmInterval {
			t.Fatalf("after an hour %v remain, %v; %d revoked", remaining, ok, revoked.Load())
		}
		closed.Store(false)
		time.Sleep(10 * time.Second)
		if revoked.Load() != 2 {
			t.Errorf("%d revoked after the gate was open again", revoked.Load())
		}
	})
}

func TestExpiry_PausedWhileCommitsHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := keeper()
		var hangs atomic.Bool
		goOn := make(chan struct{})
		k.commits = func(ctx context.Context) error {
			if !hangs.Load() {
				return nil
			}
			select {
			case <-goOn:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		defer k.start(t)()
		synctest.Wait()
		if _, err := k.leases.Grant(1, 5); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second + time.Millisecond)
		hangs.Store(true) // between two confirmations
		time.Sleep(time.Hour)
		_, remaining, ok := k.leases.Get(1)
		if !ok || remaining < 4*time.Second-lease.MaxUnconfirmed-confirmInterval {
			t.Fatalf("after an hour without commits %v remain, %v", remaining, ok)
		}
		close(goOn)
		time.Sleep(remaining - 100*time.Millisecond)
		if _, _, ok := k.leases.Get(1); !ok {
			t.Error("expired early after the stall")
		}
		time.Sleep(time.Second)
		if _, _, ok := k.leases.Get(1); ok {
			t.Error("did not expire after the stall")
		}
	})
}

func TestExpiryOfManyLeasesLeavesTimeForWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := keeper()
		const commit = 20 * time.Millisecond
		var mu sync.Mutex
		busy, busiest, keys, most := 0, 0, 0, 0
		k.expire = func(_ context.Context, id int64) error {
			n := k.leases.KeyCount(id)
			mu.Lock()
			busy, keys = busy+1, keys+n
			busiest, most = max(busiest, busy), max(most, keys)
			mu.Unlock()
			time.Sleep(commit)
			mu.Lock()
			busy, keys = busy-1, keys-n
			mu.Unlock()
			return k.leases.Revoke(id)
		}
		for id := range int64(500) {
			if _, err := k.leases.Grant(id+1, 2); err != nil {
				t.Fatal(err)
			}
			for n := range id % 100 {
				k.leases.Attach(id+1, fmt.Sprint(n))
			}
		}
		began := time.Now()
		defer k.start(t)()
		for len(k.leases.All()) > 0 {
			time.Sleep(time.Millisecond)
		}
		took := time.Since(began) - 2*time.Second
		rounds := 500 * 50 / maxKeysAtOnce
		if busiest > maxRevokesAtOnce || most > maxKeysAtOnce || busiest < 2 {
			t.Errorf("%d leases with %d keys at the same time", busiest, most)
		}
		if took < time.Duration(2*rounds-2)*commit || took > time.Duration(4*rounds)*commit {
			t.Errorf("took %v for about %d rounds of %v and their pauses", took, rounds, commit)
		}
	})
}

func TestExpiry_LargeLeaseIsRevokedAlone(t *testing.T) {
	var boot time.Duration
	k := keeperAt(func() time.Duration { return boot })
	k.clock.Confirm()
	for id := range int64(3) {
		if _, err := k.leases.Grant(id+1, 2); err != nil {
			t.Fatal(err)
		}
	}
	for n := range maxKeysAtOnce + 1 {
		k.leases.Attach(1, fmt.Sprint(n))
	}
	for range 2 {
		boot += time.Second
		k.clock.Confirm()
	}
	if round := k.nextRound(); !slices.Equal(round, []int64{1}) {
		t.Errorf("first round: %v", round)
	}
	if err := k.leases.Revoke(1); err != nil {
		t.Fatal(err)
	}
	if round := k.nextRound(); !slices.Equal(round, []int64{2, 3}) {
		t.Errorf("second round: %v", round)
	}
}

func TestFailedRevocationIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := keeper()
		var tries atomic.Int32
		k.expire = func(_ context.Context, id int64) error {
			if tries.Add(1) < 4 {
				return rpctypes.ErrGRPCRequestTooManyRequests
			}
			return k.leases.Revoke(id)
		}
		defer k.start(t)()
		synctest.Wait()
		if _, err := k.leases.Grant(1, 2); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2*time.Second + revokeRetry - time.Millisecond)
		if n := tries.Load(); n != 1 {
			t.Errorf("%d tries at once", n)
		}
		time.Sleep(4 * (revokeRetry + maxExpirySleep))
		if left, n := len(k.leases.All()), tries.Load(); left != 0 || n != 4 {
			t.Errorf("%d leases left after %d tries", left, n)
		}
	})
}

func TestLeaseClockIsStoredOnceASecondWhileThereAreLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := keeper()
		var saved []time.Duration
		k.save = func(_ context.Context, d time.Duration) error {
			if now := k.clock.Now(); d > now {
				t.Errorf("stored %v at %v", d, now)
			}
			saved = append(saved, d)
			return nil
		}
		stop := k.start(t)
		time.Sleep(10 * time.Second)
		if len(saved) != 0 {
			t.Errorf("stored %d times without a lease", len(saved))
		}
		if _, err := k.leases.Grant(1, 3600); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10*time.Second + time.Millisecond)
		stop()
		if len(saved) < 9 || len(saved) > 10 || saved[len(saved)-1] < time.Minute+19*time.Second {
			t.Errorf("stored %v", saved)
		}
	})
}
