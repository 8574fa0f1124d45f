package workloads

import (
	"context"
	"fmt"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/timers"
	pb "kineshim/proto"
	"kineshim/workloads/fence"
	"kineshim/workloads/rules"
)

// SwitchOn uses neither Kubernetes nor the datastore, which may be waiting for that server.
func (s Server) SwitchOn(ctx context.Context, in *pb.SwitchOnRequest) (*pb.SwitchOnResponse, error) {
	settings, ok := s.cfg.Settings().Fence[in.Node]
	switch {
	case in.Node != s.cfg.Other:
		return nil, refuse("%s can only switch on %s", s.cfg.Self, s.cfg.Other)
	case !ok:
		return nil, refuse("%s has no power switch under workloads.fence: switch it on by hand", in.Node)
	case !s.cfg.Standing().PeerHeard.IsZero():
		return &pb.SwitchOnResponse{WasOn: true}, nil
	}
	s.cfg.Log.Info("an operator is switching a server on", "node", in.Node, "operator", in.Operator)
	s.holdOff(switchedOn) // a cut in progress makes no further attempt
	if err := acquire(ctx, func() bool { return s.switching.CompareAndSwap(false, true) }); err != nil {
		return nil, err
	}
	defer s.switching.Store(false)
	if err := s.endProof(ctx); err != nil {
		return nil, err
	}
	_, now := s.current()
	wasOn, err := fence.Restore(ctx, s.sys.powerSwitch(settings))
	if err != nil {
		return nil, fmt.Errorf("%w. Switch %s on by hand", err, in.Node)
	}
	s.update(now, func(now *incident) { now.switchedOn = true })
	return &pb.SwitchOnResponse{WasOn: wasOn}, nil
}

// switchedOn is the cause of the hold-off during which the machine boots.
const switchedOn = "an operator has run shimctl node on here"

// endProof returns once nothing relies on the machine being off, or would switch it off, even after a restart.
func (m *Manager) endProof(ctx context.Context) error {
	if err := acquire(ctx, m.rescuing.TryLock); err != nil {
		return err
	}
	defer m.rescuing.Unlock()
	m.holdOff(switchedOn)
	m.recordUnfinishedCut(false)
	if m.cfg.RunDir == "" {
		return nil
	}
	return recordSettled(m.cfg.RunDir, false)
}

func acquire(ctx context.Context, try func() bool) error {
	for !try() {
		if !timers.Sleep(ctx, alertEvery) {
			return ctx.Err()
		}
	}
	return nil
}

// notePowerIsBack removes SwitchedOffAnnotation once the other machine is heard, with or without k3s.
func (m *Manager) notePowerIsBack(ctx context.Context, a *api, c *rules.Cluster) error {
	n := c.Server(m.cfg.Other)
	v, _ := m.current()
	heard := time.Since(v.Heard) < suspectAfter && v.Heard.After(m.started)
	if n == nil || n.Annotations[rules.SwitchedOffAnnotation] == "" || !heard {
		return nil
	}
	delete(n.Annotations, rules.SwitchedOffAnnotation)
	return a.updateNode(ctx, n.Name, change{"SwitchedOn", "the machine has power again"},
		func(n *core.Node) { delete(n.Annotations, rules.SwitchedOffAnnotation) })
}

// power returns whether the other server was left without power.
func (s standpoint) power() health.Condition {
	if !s.switchedOff || !s.PeerHeard.IsZero() {
		return health.Pass(healthcode.ServerSwitchedOff, s.other)
	}
	return health.Fail(healthcode.ServerSwitchedOff, s.other,
		observed.PowerCut{By: s.self, SwitchedOn: s.incident.switchedOn})
}
