package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/testkit/wait"
)

const (
	// diskBytes is so large that kineshim doesn't limit the WAL. The disk's file is sparse.
	diskBytes   = 16 << 30
	sampleEvery = time.Millisecond
)

// createOnDisks creates the cluster with a loop device for each data node.
func (b *bench) createOnDisks(ctx context.Context, settings cluster.Options) (err error) {
	if b.disks, err = testnet.New(); err != nil {
		return fmt.Errorf("counting flushes needs root: %w", err)
	}
	for _, node := range cluster.DataNodes {
		if _, err := b.disks.AddDisk(node, diskBytes); err != nil {
			return errors.Join(err, b.disks.Close())
		}
	}
	if b.c, err = cluster.New(ctx, b.disks.Dir(), settings); err != nil {
		return errors.Join(err, b.disks.Close())
	}
	return nil
}

// flushLog records when a disk was flushed, because the end of a failover is only known afterwards.
type flushLog struct {
	// stop must be called before the other fields are read.
	stop  func()
	times []time.Time
	err   error
}

func logFlushes(ctx context.Context, disk *testnet.Disk) *flushLog {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	l := &flushLog{stop: func() {
		cancel()
		<-done
	}}
	go func() {
		defer close(done)
		l.err = l.sample(ctx, disk)
	}()
	return l
}

func (l *flushLog) sample(ctx context.Context, disk *testnet.Disk) error {
	first, err := disk.Flushes()
	for err == nil && ctx.Err() == nil {
		wait.For(ctx, sampleEvery)
		var total int
		total, err = disk.Flushes()
		for len(l.times) < total-first {
			l.times = append(l.times, time.Now())
		}
	}
	return err
}

// count returns the flushes from the fault to the next write; in a switchover, until the gate opens.
func (l *flushLog) count(k kind, fault time.Time, r roundResult) (int, error) {
	l.stop()
	endMS := r.Clients[clientSurvivor][nextWrite]
	if k.planned {
		endMS = r.PhasesMS[cluster.GateOpen]
	}
	n := 0
	for _, at := range l.times {
		if at.After(fault) && benchmark.Milliseconds(at.Sub(fault)) <= endMS {
			n++
		}
	}
	return n, l.err
}
