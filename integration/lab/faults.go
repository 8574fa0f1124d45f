package lab

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
)

// fault is one that hasn't been healed yet: a kind, and a host or a link.
type fault struct{ kind, target string }

var (
	// ErrSkipped: nothing was done, because the target was already broken.
	ErrSkipped = errors.New("skipped")
	// ErrMissed: a target process may have exited. The fault may have been injected in part.
	ErrMissed = errors.New("missed")
)

// Break injects a fault at all the targets simultaneously.
func (t *Trial) Break(kind string, targets ...string) error {
	k, known := kinds[kind]
	if !known {
		return fmt.Errorf("unknown kind of fault %q", kind)
	}
	t.Logf("FAULT %s %s", kind, strings.Join(targets, ", "))
	for _, target := range targets {
		if k.disk && t.lasts(target, func(other faultKind) bool { return other.disk }) {
			return fmt.Errorf("%w: the disk of %s is already broken", ErrSkipped, target)
		}
	}
	struck := make(chan error, len(targets))
	for _, target := range targets {
		if k.down || k.disk { // with a broken disk, it may exit by itself
			t.Lives.End(target)
		}
		t.broken = append(t.broken, fault{kind, target})
		t.injected = append(t.injected, fault{kind, target})
		go func() { struck <- k.strike(t, target) }()
	}
	var errs []error
	for range targets {
		errs = append(errs, <-struck)
	}
	err := errors.Join(errs...)
	if err != nil && k.signal {
		return fmt.Errorf("%w: %w", ErrMissed, err)
	}
	return err
}

// Fault is Break in a row, where nothing may be skipped. It returns when it began.
func (t *Trial) Fault(kind string, targets ...string) time.Time {
	began := time.Now()
	t.Must(t.Break(kind, targets...))
	return began
}

// Heal undoes a fault at some of its targets. A node that the fault has stopped starts again,
// unless another fault keeps it down.
func (t *Trial) Heal(kind string, targets ...string) {
	for _, target := range targets {
		i := slices.Index(t.broken, fault{kind, target})
		if i < 0 {
			continue
		}
		t.broken = slices.Delete(t.broken, i, i+1)
		k := kinds[kind]
		if k.heal != nil || k.down {
			t.Logf("HEAL %s %s", kind, target)
		}
		if k.heal != nil {
			t.Must(k.heal(t, target))
		}
		switch {
		case !k.down && !k.disk || t.Down(target):
		case t.Running(target): // it has survived
			t.Lives.Begin(target)
		default:
			t.Start(target)
		}
	}
}

// lasts reports whether a matching fault is still active at a target.
func (t *Trial) lasts(target string, such func(faultKind) bool) bool {
	return slices.ContainsFunc(t.broken, func(f fault) bool { return f.target == target && such(kinds[f.kind]) })
}

// Down reports whether a fault keeps a node's processes down.
func (t *Trial) Down(node string) bool {
	return t.lasts(node, func(k faultKind) bool { return k.down })
}

// HadDiskFault reports whether a fault has hit the host's disk in this trial. A power cut counts,
// because the disk fails just before the processes die.
func (t *Trial) HadDiskFault(host string) bool {
	return slices.ContainsFunc(t.injected, func(f fault) bool { return f.target == host && kinds[f.kind].disk })
}

// Start starts a node that has exited.
func (t *Trial) Start(node string) {
	t.Lives.Begin(node)
	t.Must(t.Rig.Start(t.ctx, node))
}

// Repair undoes whatever is still broken, as an operator with spare parts would.
func (t *Trial) Repair() {
	for len(t.broken) > 0 {
		t.Heal(t.broken[0].kind, t.broken[0].target)
	}
	if !t.onLoopback() {
		t.Must(t.Net.HealAll())
	}
	for _, node := range cluster.Nodes {
		if !t.onLoopback() {
			t.Must(t.Net.Disk(node).Empty())
		}
		if !t.Running(node) {
			t.Logf("HEAL start %s", node)
			t.Start(node)
		}
	}
}

// PowerOff cuts the hosts' power. PowerOn restores it, and starts the nodes, as at boot.
func (t *Trial) PowerOff(hosts ...string) time.Time { return t.Fault("power-cut", hosts...) }
func (t *Trial) PowerOn(hosts ...string)            { t.Heal("power-cut", hosts...) }
