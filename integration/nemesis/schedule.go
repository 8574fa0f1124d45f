package nemesis

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab"
)

const (
	// restartAfter is how long a process that exited by itself stays down, as with systemd's
	// RestartSec.
	restartAfter = time.Second
	// stopsWithin is how long a process may take for a clean stop, as with systemd's default. Then
	// it is killed.
	stopsWithin = 90 * time.Second
	// lookEvery is the interval between searches for exited processes.
	lookEvery = 100 * time.Millisecond
	// flapEvery is how long a flapping link stays up or down. It is longer than a failover takes,
	// and shorter than one that is undone.
	flapEvery = 700 * time.Millisecond
	// renewEvery is how long the crowd uses the same keys.
	renewEvery = 3 * time.Second
	// noticedWithin is how long the cluster may take to notice a failure. Until then, it may still
	// seem armed.
	noticedWithin = 1500 * time.Millisecond
	// armedWithin is how long a healed cluster may take to become armed by itself, including a
	// clone.
	armedWithin = 90 * time.Second
)

// schedule injects and heals faults on time, and restarts processes that have exited by themselves,
// as systemd does.
type schedule struct {
	*lab.Trial
	renew   func()
	renewed time.Time

	began time.Time
	later []event
	// primary is the node that served last, for faults that strike while no node serves.
	primary string
	// ended is when a node was first seen to have exited by itself.
	ended map[string]time.Time
	// wiped: data has been removed in this burst, which may happen only once.
	wiped bool
	// injected has the faults that may have taken effect.
	injected []injection
}

// event is something to do at a time since the burst's beginning.
type event struct {
	at time.Duration
	do func()
}

func (s *schedule) add(at time.Duration, do func()) {
	s.later = append(s.later, event{at, do})
	slices.SortStableFunc(s.later, func(x, y event) int { return cmp.Compare(x.at, y.at) })
}

// run runs the burst and undoes its faults.
func (s *schedule) run(burst Burst) {
	for _, f := range burst {
		s.add(f.At, func() { s.strike(f, s.targets(f.Target)) })
	}
	for len(s.later) > 0 {
		next := s.later[0]
		if left := next.at - time.Since(s.began); left > 0 {
			s.Run(min(left, lookEvery))
			s.supervise()
			continue
		}
		s.later = s.later[1:]
		next.do()
	}
}

func (s *schedule) strike(f Fault, targets []string) {
	switch {
	case f.Kind == flap:
		for at := f.At; at < f.At+f.For; at += 2 * flapEvery {
			down := Fault{At: at, Kind: "unplug", For: min(flapEvery, f.At+f.For-at)}
			s.add(at, func() { s.strike(down, targets) })
		}
		return
	case f.Kind == "wipe" && s.wiped:
		s.Logf("data was already removed in this burst")
		return
	}
	switch err := s.Break(f.Kind, targets...); {
	case errors.Is(err, lab.ErrSkipped):
		s.Logf("%v", err)
		return // the previous one is healed when its own time is over
	case errors.Is(err, lab.ErrMissed):
		s.Logf("%v", err)
	default:
		s.Must(err)
		s.wiped = s.wiped || f.Kind == "wipe"
	}

	s.injected = append(s.injected, injection{f.Kind, targets})
	s.add(f.At+f.For, func() { s.heal(f, targets) })
}

// heal undoes a fault. A process that was asked to stop gets its time, while other faults strike:
// one of them may be what it waits for.
func (s *schedule) heal(f Fault, targets []string) {
	if waited := time.Since(s.began) - f.At; f.Kind == "stop" && s.Running(targets[0]) && waited < stopsWithin {
		s.add(f.At+waited+lookEvery, func() { s.heal(f, targets) })
		return
	}
	s.Heal(f.Kind, targets...)
}

// targets returns the hosts or the link for a plan's word, with the roles as they are now.
func (s *schedule) targets(word string) []string {
	if p := s.Primary(s.Context()); p != "" {
		s.primary = p
	}
	switch word {
	case everything:
		return cluster.Nodes
	case bothData:
		return cluster.DataNodes
	case "":
		return []string{s.primary}
	}
	return []string{strings.NewReplacer(primary, s.primary, standby, cluster.Other(s.primary), witness,
		cluster.Witness).Replace(word)}
}

// supervise restarts nodes that have exited by themselves, and has the clients renew their keys.
func (s *schedule) supervise() {
	if time.Since(s.renewed) > renewEvery {
		s.renewed = time.Now()
		s.renew()
	}
	for _, node := range cluster.Nodes {
		at, seen := s.ended[node]
		switch {
		case s.Running(node) || s.Down(node):
			delete(s.ended, node)
		case !seen:
			s.ended[node] = time.Now()
			s.Logf("%s exited by itself", node)
		case time.Since(at) >= restartAfter:
			s.Logf("%s is restarted", node)
			s.Start(node)
		}
	}
}

// arm heals everything, and waits until the cluster is armed.
func (s *schedule) arm() {
	s.Repair()
	s.Run(noticedWithin)
	ctx, cancel := context.WithTimeout(s.Context(), armedWithin)
	defer cancel()
	armed := make(chan error, 1)
	go func() { armed <- s.WaitArmed(ctx) }()
	for {
		select {
		case err := <-armed:
			s.Must(err)
			return
		case <-time.After(lookEvery):
			s.supervise()
		}
	}
}
