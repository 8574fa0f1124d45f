package workloads

import (
	"context"
	"errors"
	"time"
)

// fakeSwitch is the target's power switch, as one process sees it.
type fakeSwitch struct {
	p      *process
	target *machine
}

func (s fakeSwitch) connect() error {
	if s.p.w.switchDown || !s.p.online() {
		return errors.New("the switch is unreachable")
	}
	return nil
}

func (s fakeSwitch) Off(context.Context) error {
	return s.p.effect("switches off "+s.target.name, func() error {
		s.p.w.checkCut(s.p.machine, s.target)
		s.target.offCommands++
		err := s.connect()
		if err == nil && !s.p.w.switchStuck {
			s.target.powerOff()
		}
		return err
	})
}

func (s fakeSwitch) IsOff(context.Context) (off bool, err error) {
	err = s.p.effect("reads the switch of "+s.target.name, func() error {
		off = s.target.off
		return s.connect()
	})
	if err != nil || !off {
		return false, err
	}
	s.p.w.mu.Lock()
	defer s.p.w.mu.Unlock()
	s.target.provenOff = true
	s.target.cutFinished = true
	return true, nil
}

func (s fakeSwitch) On(context.Context) error {
	return s.p.effect("switches on "+s.target.name, func() error {
		s.target.provenOff = false
		s.target.provenAt = time.Time{}
		s.target.switchedOnAt = time.Now()
		err := s.connect()
		if err == nil && !s.p.w.switchStuck {
			s.target.powerOn()
		}
		return err
	})
}
