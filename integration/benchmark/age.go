package benchmark

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
)

// agedTTL outlasts any run. Key leases from Age are revoked when their simulated time is over.
const agedTTL = 24 * time.Hour

// Age sends the writes, expirations and compactions of a long time as fast as the server accepts
// them. After each simulated minute, maintain does what the server's own timers would have done.
// Call it between Prepare and Run.
func (s *Steady) Age(ctx context.Context, age time.Duration, maintain func(elapsed time.Duration) error) error {
	for elapsed := leaseReuse; elapsed <= age; elapsed += leaseReuse {
		err := s.writeMinute(ctx)
		if err == nil && elapsed > eventTTL {
			err = s.expireAged(ctx)
		}
		if err == nil && elapsed%CompactEvery == 0 {
			err = s.compactOnce(ctx, elapsed%DeleteEvery == 0)
		}
		if err == nil {
			err = maintain(elapsed)
		}
		if err != nil {
			return fmt.Errorf("at an age of %s: %w", elapsed, err)
		}
	}
	return nil
}

func (s *Steady) writeMinute(ctx context.Context) error {
	lease, err := s.Servers[0].Leases().LeaseGrant(ctx, &etcdserverpb.LeaseGrantRequest{TTL: int64(agedTTL.Seconds())})
	if err != nil {
		return err
	}
	s.agedLeases = append(s.agedLeases, lease.ID)
	writing, ctx := errgroup.WithContext(ctx)
	writing.SetLimit(fillWorkers)
	for range int(s.PerSecond * s.Period(leaseReuse).Seconds()) {
		write := s.nextWrite(lease.ID)
		writing.Go(func() error { return write(ctx) })
	}
	return writing.Wait()
}

// expireAged deletes the oldest minute of the events that Age has written.
func (s *Steady) expireAged(ctx context.Context) error {
	if len(s.agedLeases) == 0 {
		return nil
	}
	_, err := s.Servers[0].Leases().LeaseRevoke(ctx, &etcdserverpb.LeaseRevokeRequest{ID: s.agedLeases[0]})
	s.agedLeases = s.agedLeases[1:]
	return err
}
