package compaction

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"kineshim/internal/timers"
	"kineshim/kineshim/engine"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"
)

const (
	// vacuumTimeout limits how long a defragmentation or an index rebuild may run.
	vacuumTimeout = time.Hour
	// The table's index is first checked after tidyDelay, so as not to slow down k3s's startup, and
	// then every tidyInterval, often enough that it grows by a few MB at most.
	tidyDelay, tidyInterval = time.Minute, 15 * time.Minute
)

// Defragment returns the space of compacted rows to the file system, on both servers. Unlike
// etcd's, it blocks neither reads nor writes. Only one runs at a time. It continues if its client
// disconnects; one that is still queued is canceled.
func (c *Compactor) Defragment(asked context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	if err := c.Failure.Err(); err != nil {
		return nil, err
	}
	if err := c.vacuum.take(asked, c.Failure.Context()); err != nil {
		if unusable := c.Failure.Err(); unusable != nil {
			return nil, unusable
		}
		return nil, status.FromContextError(err).Err()
	}
	defer c.vacuum.leave()
	if err := c.maintain(c.Failure.Context(), c.defragment); err != nil {
		if err := c.Failure.Err(); err != nil {
			return nil, err
		}
		return nil, engine.InDoubt(err.Error() + "; the data is unchanged, and it is safe to run again")
	}
	return &pb.DefragmentResponse{Header: c.Keys.Header()}, nil
}

// maintain runs a job that SuspendDefragment can interrupt. It must be called with vacuum held.
func (c *Compactor) maintain(ctx context.Context, job func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, vacuumTimeout)
	defer cancel()
	c.interrupt.Store(&cancel)
	return job(ctx)
}

func (c *Compactor) defragment(ctx context.Context) error {
	began := time.Now()
	// etcdctl compact returns before the rows are deleted.
	if err := c.Wait(ctx, c.Keys.Compacted()); err != nil {
		return fmt.Errorf("wait for the compaction: %w", err)
	}
	c.awaitStandby(ctx)
	err := c.Store.Defragment(ctx, c.vacuumPace(), func(ctx context.Context, transaction func() error) error {
		began := time.Now()
		if err := c.changeRows(ctx, transaction); err != nil {
			return err
		}
		timers.Sleep(ctx, c.pauseAfter(time.Since(began)))
		c.awaitStandby(ctx)
		return ctx.Err()
	})
	c.Defragmented()
	c.Space.Check() // the next write must not see a stale alarm
	if err != nil {
		return err
	}
	if line := c.logLimit.Allow(time.Now(), "vacuum", ""); line.Due {
		c.Log.Info("defragmented", "took", time.Since(began).Round(time.Millisecond), "suppressed", line.Suppressed)
	}
	return nil
}

// RunTidy vacuums the table after a deletion, and keeps its index from growing, until the engine
// stops. On a full disk it defragments instead, also after each compaction, so that a Kubernetes
// cluster recovers without etcdctl.
func (c *Compactor) RunTidy(ctx context.Context) {
	next := time.NewTimer(tidyDelay)
	defer next.Stop()
	for {
		job := c.tidy
		select {
		case <-next.C:
			next.Reset(tidyInterval)
		case <-c.reclaim:
			job = c.vacuumDeleted
		case <-ctx.Done():
			return
		}
		if c.Space.DiskFull() {
			job = c.defragment
		}
		if c.vacuum.take(ctx, ctx) != nil {
			return
		}
		err := c.maintain(ctx, job)
		c.vacuum.leave()
		if err != nil && ctx.Err() == nil {
			c.Log.Warn("table maintenance failed and will be retried", "error", err)
		}
	}
}

// SuspendDefragment cancels a running defragmentation, vacuum or index rebuild, and blocks further
// ones until resume is called.
func (c *Compactor) SuspendDefragment(ctx context.Context) (resume func(), err error) {
	if interrupt := c.interrupt.Load(); interrupt != nil {
		(*interrupt)()
	}
	if err := c.vacuum.take(ctx, c.Failure.Context()); err != nil {
		return nil, cmp.Or(c.Failure.Err(), err)
	}
	return c.vacuum.leave, nil
}
