package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/proto"
	"kineshim/testkit/wait"
)

// faultKind is a way to break something at a target: a host, or a link between two.
type faultKind struct {
	strike func(t *Trial, target string) error
	// heal undoes it. Nil: there is nothing to undo, except that the node may be down.
	heal func(t *Trial, target string) error
	// down: the node's processes exit, and are restarted when it is healed.
	down bool
	// disk: the host's disk fails, which can happen only once at a time.
	disk bool
	// signal: it targets processes, which may have exited.
	signal bool
}

// kinds are the faults that the rows and the nemesis's plans name.
var kinds = map[string]faultKind{
	"kill":                {strike: (*Trial).Kill, down: true, signal: true},
	"kill-node":           {strike: (*Trial).KillNode, down: true, signal: true},
	"kill-group":          {strike: (*Trial).KillGroup, down: true, signal: true},
	"kill-postmaster":     sends(syscall.SIGKILL, "postmaster"),
	"kill-backend":        sends(syscall.SIGKILL, "backend"),
	"kill-walsender":      sends(syscall.SIGKILL, "walsender"),
	"kill-walreceiver":    sends(syscall.SIGKILL, "walreceiver"),
	"kill-checkpointer":   sends(syscall.SIGKILL, "checkpointer"),
	"kill-deathwatch":     sends(syscall.SIGKILL, "deathwatch"),
	"terminate-commit":    sends(syscall.SIGTERM, "commit"),
	"reload":              sends(syscall.SIGHUP, "postmaster"),
	"stop":                {strike: terminate, heal: (*Trial).KillNode, down: true, signal: true},
	"freeze":              {strike: (*Trial).FreezeKineshim, heal: thaw, signal: true},
	"freeze-node":         {strike: (*Trial).FreezeNode, heal: thaw, signal: true},
	"freeze-postgres":     {strike: (*Trial).FreezePostgres, heal: thaw, signal: true},
	"freeze-postmaster":   freezes("postmaster"),
	"freeze-walsender":    freezes("walsender"),
	"freeze-walreceiver":  freezes("walreceiver"),
	"freeze-checkpointer": freezes("checkpointer"),
	"freeze-walwriter":    freezes("walwriter"),
	"freeze-startup":      freezes("startup"),
	"freeze-deathwatch":   freezes("deathwatch"),
	"power-cut":           {strike: (*Trial).cutPower, heal: (*Trial).restorePower, down: true, disk: true},
	TruncateWAL: {strike: cutPowerAfterWrite, heal: restorePowerWithLessWAL,
		down: true, disk: true, signal: true},
	"cut":              drops(link),
	"lose-packets":     drops(lossyLink),
	"isolate":          drops(func(host string) []testnet.Cut { return testnet.Around(host, cluster.Nodes...) }),
	"interface-down":   switches((*testnet.Network).SetInterface),
	"unplug":           switches((*testnet.Network).SetPort),
	"disk-full":        fills(leaveNone),
	"disk-nearly-full": fills(leaveLittle),
	"disk-read-only":   damages((*testnet.Disk).ReadOnly),
	"disk-broken":      damages((*testnet.Disk).Break),
	"wipe":             {strike: wipe, down: true, signal: true},
	"switchover":       {strike: switchover},
	"pause":            {strike: pause, heal: resume},
}

// IsKind reports whether there is a kind of that name.
func IsKind(name string) bool {
	_, known := kinds[name]
	return known
}

func sends(signal syscall.Signal, process string) faultKind {
	return faultKind{signal: true, strike: func(t *Trial, node string) error { return t.Signal(node, process, signal) }}
}

func terminate(t *Trial, node string) error { return t.Signal(node, "main", syscall.SIGTERM) }

func freezes(process string) faultKind {
	return faultKind{signal: true, heal: thaw, strike: func(t *Trial, node string) error {
		return t.FreezeProcess(node, process)
	}}
}

// thaw resumes all processes on a host, even what another fault has frozen, and processes that have
// lost their parent meanwhile.
func thaw(t *Trial, host string) error {
	t.vips.noteThaw(host, time.Now())
	if t.onLoopback() {
		return t.ThawNode(host)
	}
	for _, pid := range t.Net.PIDs(host) {
		_ = syscall.Kill(pid, syscall.SIGCONT) // it may be gone
	}
	return nil
}

func drops(packets func(target string) []testnet.Cut) faultKind {
	return faultKind{
		strike: func(t *Trial, target string) error { return t.Net.Cut(packets(target)...) },
		heal:   func(t *Trial, target string) error { return t.Net.Heal(packets(target)...) },
	}
}

// link is all packets on a link: a-b means both directions, a>b one.
func link(target string) []testnet.Cut {
	if from, to, oneWay := strings.Cut(target, ">"); oneWay {
		return []testnet.Cut{{From: from, To: to}}
	}
	x, y, _ := strings.Cut(target, "-")
	return testnet.Both(x, y)
}

// lossyLink is 30% of them, as in row 26.
func lossyLink(target string) []testnet.Cut {
	cuts := link(target)
	for i := range cuts {
		cuts[i].Only = "numgen random mod 100 < 30"
	}
	return cuts
}

func switches(set func(s *testnet.Network, host string, up bool) error) faultKind {
	return faultKind{
		strike: func(t *Trial, host string) error { return set(t.Net, host, false) },
		heal:   func(t *Trial, host string) error { return set(t.Net, host, true) },
	}
}

// These are the amounts of free space left on a disk of 3 GB. With the first, the role moves to the
// other node, which happens below 220 MB, but the engine still accepts writes, which it does above
// 150 MB. With the second, it refuses them. The third is next to nothing.
const (
	leaveLittle = 190 << 20
	leaveLess   = 100 << 20
	leaveNone   = 4 << 20
)

func fills(leave int64) faultKind {
	return faultKind{
		disk:   true,
		strike: func(t *Trial, host string) error { return t.Net.Disk(host).Fill(leave) },
		heal:   func(t *Trial, host string) error { return t.Net.Disk(host).Empty() },
	}
}

// damages is for disks that an operator has to repair, after stopping the node.
func damages(damage func(*testnet.Disk) error) faultKind {
	return faultKind{
		disk:   true,
		strike: func(t *Trial, host string) error { return damage(t.Net.Disk(host)) },
		heal: func(t *Trial, host string) error {
			t.Lives.End(host)
			return errors.Join(t.KillNode(host), t.Net.Disk(host).Repair())
		},
	}
}

// servesBeforeWipe is how long the other node may take to serve; otherwise the data is kept.
const servesBeforeWipe = 15 * time.Second

// wipe kills a data node and removes its PostgreSQL data, but never what may be the only copy of
// acknowledged writes. It waits until the node is dead and the other one serves, which then has all
// of them.
func wipe(t *Trial, node string) error {
	s, err := t.Status(t.ctx, node)
	if err != nil || s.GetPrimary() == node && s.GetMode() != "paired" {
		return fmt.Errorf("%s may be the only one that has all writes: %w", node, err)
	}
	if err := t.KillNode(node); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(t.ctx, servesBeforeWipe)
	defer cancel()
	if err := t.WaitStatus(ctx, cluster.Other(node), "the other node serves", gateClosed); err != nil {
		return fmt.Errorf("the data of %s may be the only copy, and is kept: %w", node, err)
	}
	return os.RemoveAll(t.pgdata(node))
}

// switchover requests a switchover as an operator does. It doesn't wait for it, so that a fault may
// hit it.
func switchover(t *Trial, to string) error {
	t.asked.Go(func() {
		ctx, cancel := context.WithTimeout(t.ctx, serveWithin)
		defer cancel()
		t.Logf("the switchover to %s finished: %v", to, t.Switchover(ctx, to))
	})
	return nil
}

// pause suspends automatic failover, through the target if it responds. No node takes over until it
// is resumed.
func pause(t *Trial, node string) error {
	if err := t.setPaused(node, true); err != nil { // the response may be lost
		t.Logf("%v", err)
	}
	return nil
}

// resume retries in the background if it fails, because it may only succeed once all faults are
// healed.
func resume(t *Trial, node string) error {
	if t.setPaused(node, false) == nil {
		return nil
	}
	t.asked.Go(func() {
		ctx, cancel := context.WithTimeout(t.ctx, armWithin)
		defer cancel()
		err := wait.Until(ctx, "automatic failover is resumed", func() string {
			if err := t.setPaused(node, false); err != nil {
				return err.Error()
			}
			return ""
		})
		if err != nil {
			t.Logf("%v", err)
		}
	})
	return nil
}

// setPaused asks the node, or the other one if it fails.
func (t *Trial) setPaused(node string, paused bool) error {
	ctx, cancel := context.WithTimeout(t.ctx, serveWithin)
	defer cancel()
	var errs []error
	for _, via := range []string{node, cluster.Other(node)} {
		control, err := t.Control(via)
		if err == nil {
			_, err = control.SetPaused(ctx, &proto.SetPausedRequest{Paused: paused, Operator: "lab"})
		}
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
