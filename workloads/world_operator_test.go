package workloads

import (
	"context"
	"errors"
	"strings"
	"time"

	"kineshim/internal/health"
	pb "kineshim/proto"
	"kineshim/status/words"
)

// call sends one of shimctl's requests, and lets time pass until it returns or times out.
func (m *machine) call(send func(context.Context, Server) error) error {
	p := m.process
	if p == nil {
		return errors.New("kineshim isn't running")
	}
	ctx, cancel := context.WithTimeout(p.ctx, time.Minute)
	defer cancel()
	result := make(chan error, 1)
	m.w.running.Go(func() { result <- send(ctx, Server{Manager: p.manager}) })
	m.w.await("the request returns", 2*time.Minute, func() bool { return len(result) > 0 })
	return <-result
}

type drainStream struct {
	pb.WorkloadsControl_DrainServer
	ctx context.Context
}

func (s drainStream) Context() context.Context   { return s.ctx }
func (drainStream) Send(*pb.DrainProgress) error { return nil }

func (m *machine) drain(q *pb.DrainRequest) error {
	return m.call(func(ctx context.Context, s Server) error { return s.Drain(q, drainStream{ctx: ctx}) })
}

func (m *machine) startMaintenance() error { return m.drain(&pb.DrainRequest{}) }
func (m *machine) prepareShutdown() error  { return m.drain(&pb.DrainRequest{Shutdown: true}) }

func (m *machine) endMaintenance() error {
	return m.call(func(ctx context.Context, s Server) error {
		_, err := s.Uncordon(ctx, &pb.UncordonRequest{})
		return err
	})
}

// confirmOtherOff is shimctl node off. Don't combine it with writeLatency: it would wait for the mutex of a
// slow rescue, which stops virtual time.
func (m *machine) confirmOtherOff() error {
	m.other().provenOff = m.other().off
	return m.call(func(ctx context.Context, s Server) error {
		_, err := s.ConfirmOff(ctx, &pb.ConfirmOffRequest{Node: m.other().name, Operator: "root"})
		return err
	})
}

// reportsOtherOff is what shimctl volumes restore asks.
func (m *machine) reportsOtherOff() (off bool) {
	err := m.call(func(ctx context.Context, s Server) error {
		r, err := s.Report(ctx, &pb.WorkloadsRequest{})
		off = r.GetOff() == m.other().name
		return err
	})
	return err == nil && off
}

// reports returns whether the manager has a failing condition about the whole cluster.
func (m *machine) reports(code health.Code) bool { return m.condition(code, "").Fails() }

func (m *machine) condition(code health.Code, subject string) health.Condition {
	return m.conditions().Get(code, subject)
}

func (m *machine) healthy() bool {
	all := m.conditions()
	return len(all) > 0 && len(all.Where(func(c health.Condition) bool { return c.Status != health.OK })) == 0
}

func (m *machine) conditions() health.Report {
	manager := m.process.manager
	m.w.mu.Unlock()
	defer m.w.mu.Lock()
	return words.Say(manager.Conditions())
}

// switchOtherOn is shimctl node on.
func (m *machine) switchOtherOn() error {
	return m.call(func(ctx context.Context, s Server) error {
		_, err := s.SwitchOn(ctx, &pb.SwitchOnRequest{Node: m.other().name})
		return err
	})
}

func (m *machine) advises(code health.Code, subject, text string) bool {
	return strings.Contains(strings.Join(m.condition(code, subject).Remedy, "\n"), text)
}
