package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/prometheus/procfs"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
)

// These time an operator's jobs. They only run on request.
const (
	opCleanStart = "clean-start" // a stop of all members just after many writes, and their start
	opDefragment = "defragment"  // after each key was replaced once
	opRejoin     = "rejoin"      // of a failed primary with WAL that its successor lacks, and of an empty server
)

var jobOps = []string{opCleanStart, opDefragment, opRejoin}

// defragmentable is a system that returns the space of compacted revisions, on all members.
type defragmentable interface {
	defragment(ctx context.Context) error
}

// timings are the durations of a job's parts in all rounds, in milliseconds.
type timings struct {
	parts []string
	ms    map[string][]float64
}

func (t *timings) measure(part string, do func() error) error {
	began := time.Now()
	if err := do(); err != nil {
		return fmt.Errorf("%s: %w", part, err)
	}

	if t.ms == nil {
		t.ms = map[string][]float64{}
	}
	if t.ms[part] == nil {
		t.parts = append(t.parts, part)
	}
	t.ms[part] = append(t.ms[part], benchmark.Milliseconds(time.Since(began)))
	return nil
}

// runJob measures the operation on each system that supports it, in turn.
func (b *bench) runJob(ctx context.Context, op string) error {
	all := make([]timings, len(b.contestants))
	for range b.rounds {
		for i, c := range b.contestants {
			if err := b.timeJob(ctx, c, op, &all[i]); err != nil {
				return fmt.Errorf("%s: %s: %w", c.name, op, err)
			}
		}
	}

	for i, c := range b.contestants {
		if err := b.reportTimings(c.name, all[i]); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) timeJob(ctx context.Context, c *contestant, op string, t *timings) error {
	h, isShim := c.system.(*shim)
	_, isKine := c.system.(*kine)
	_, isT4 := c.system.(*t4Pair)
	if isKine || isT4 || (op == opRejoin && !isShim) {
		return nil
	}

	if err := c.writeJobKeys(ctx, b.jobKeys); err != nil {
		return err
	}
	switch op {
	case opCleanStart:
		return c.timeCleanStart(ctx, t)
	case opDefragment:
		return c.timeDefragment(ctx, b.jobKeys, t)
	}
	return b.timeRejoins(ctx, h, t)
}

// writeJobKeys creates n keys, or replaces them.
func (c *contestant) writeJobKeys(ctx context.Context, n int) error {
	if c.keys.job == nil {
		c.keys.job = make([]benchmark.Key, n)
	}
	return c.fill(ctx, n, func(i int) *benchmark.Key {
		c.keys.job[i].Name = fmt.Sprintf("/registry/secrets/ns-%02d/secret-%08x-%08d", i%50, mixed(i), i)
		return &c.keys.job[i]
	})
}

func (c *contestant) timeCleanStart(ctx context.Context, t *timings) error {
	s := c.system.(restartable)
	if err := t.measure("clean-stop", func() error { return s.stop(ctx) }); err != nil {
		return err
	}

	err := t.measure(opCleanStart, func() error {
		address, err := s.restart(ctx)
		if err != nil {
			return err
		}
		return firstWrite(ctx, address)
	})
	if err != nil {
		return err
	}
	return c.waitHealthy(ctx)
}

func (c *contestant) timeDefragment(ctx context.Context, keys int, t *timings) error {
	if err := c.writeJobKeys(ctx, keys); err != nil {
		return err
	}
	server, err := c.dial(ctx)
	if err != nil {
		return err
	}
	defer server.Close()

	last := benchmark.Key{Name: "/defragmented"}
	if err := last.Put(ctx, server.KV(0), nil); err != nil {
		return err
	}
	compaction := &etcdserverpb.CompactionRequest{Revision: last.Revision, Physical: true}
	if _, err := server.KV(0).Compact(ctx, compaction); err != nil {
		return err
	}
	return t.measure(opDefragment, func() error { return c.system.(defragmentable).defragment(ctx) })
}

func defragmentAt(ctx context.Context, address string) error {
	return maintain(address, func(m etcdserverpb.MaintenanceClient) error {
		_, err := m.Defragment(ctx, &etcdserverpb.DefragmentRequest{})
		return err
	})
}

func maintain(address string, call func(etcdserverpb.MaintenanceClient) error) error {
	conn, err := audit.Connect(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	return call(etcdserverpb.NewMaintenanceClient(conn))
}

// timeRejoins brings the same server back twice: with WAL that its successor lacks, and without data.
func (b *bench) timeRejoins(ctx context.Context, h *shim, t *timings) error {
	node, err := h.c.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	if err := h.c.FreezeProcess(node, "walsender"); err != nil {
		return err
	}
	if _, err := h.c.Query(ctx, node, "SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal()"); err != nil {
		return err
	}
	if err := h.c.KillNode(node); err != nil {
		return err
	}
	if err := b.timeReturn(ctx, h, node, opRejoin, t); err != nil {
		return err
	}

	if err := h.c.KillNode(node); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(h.c.DataDir(node), "pgdata")); err != nil {
		return err
	}
	return b.timeReturn(ctx, h, node, "clone", t)
}

// awayFor lets the other server finish its takeover, and the checkpoint after it.
const awayFor = 5 * time.Second

// timeReturn measures from a server's start until failover is armed, and prints the traffic on loopback.
func (b *bench) timeReturn(ctx context.Context, h *shim, node, part string, t *timings) error {
	if err := firstWrite(ctx, fmt.Sprintf("127.0.0.1:%d", h.c.ClientPort(cluster.Other(node)))); err != nil {
		return err
	}
	time.Sleep(awayFor)

	before, err := loopbackBytes()
	if err != nil {
		return err
	}
	err = t.measure(part, func() error {
		if err := h.c.Start(ctx, node); err != nil {
			return err
		}
		return h.c.WaitArmed(ctx)
	})
	if err != nil {
		return err
	}

	after, err := loopbackBytes()
	fmt.Fprintf(b.out, "%s: %d MB were transferred\n", part, (after-before)/1e6)
	return err
}

func loopbackBytes() (uint64, error) {
	self, err := procfs.Self()
	if err != nil {
		return 0, err
	}
	devices, err := self.NetDev()
	return devices["lo"].RxBytes, err
}

func (b *bench) reportTimings(system string, t timings) error {
	for _, part := range t.parts {
		if err := b.reportTimes(system, part, t.ms[part]); err != nil {
			return err
		}
	}
	return nil
}

// reportTimes prints and stores the durations of an operation's rounds, if there were any.
func (b *bench) reportTimes(system, op string, ms []float64) error {
	if len(ms) == 0 {
		return nil
	}
	r := result{System: system, Op: op, Workers: 1, Latency: benchmark.SpreadOf(ms)}
	fmt.Fprintf(b.out, "%-10s %s: median %.0f ms, of %.0f\n", system, op, r.Latency.P50, ms)
	return b.enc.Encode(r)
}
