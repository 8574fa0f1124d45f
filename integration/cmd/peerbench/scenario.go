package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/integration/benchmark"
)

// maxScale follows from PostgreSQL's shortest checkpoint_timeout, 30 s.
const maxScale = 10

// scenario is how systems are configured, aged, and loaded in a steady run.
type scenario struct {
	benchmark.Shape
	// These are in real time, before scaling. Without a window, the run measures throughput.
	age, warm, window time.Duration
	// settings are PostgreSQL's in the tuned system.
	settings map[string]string
}

func newScenario(flags *flag.FlagSet) *scenario {
	s := &scenario{Shape: benchmark.Busy, settings: map[string]string{}}
	flags.DurationVar(&s.window, "steady", 0, "measure a Kubernetes-shaped load for this long instead")
	flags.DurationVar(&s.warm, "warm", benchmark.CompactEvery, "run that load for this long before measuring it")
	flags.DurationVar(&s.age, "age", 0, "first replay this much of that load at full speed, such as 120m")
	flags.IntVar(&s.Scale, "scale", 1, "divide the periods and sizes of a steady run by this")
	flags.Func("load", "busy (50 writes/s, the default) or small (4 writes/s)", func(name string) error {
		shape, ok := map[string]benchmark.Shape{"busy": benchmark.Busy, "small": benchmark.Small}[name]
		if !ok {
			return errors.New("use busy or small")
		}
		shape.Scale = s.Scale
		s.Shape = shape
		return nil
	})
	flags.Func("tuned", "add a kineshim with this PostgreSQL `name=value`; repeatable", func(setting string) error {
		name, value, ok := strings.Cut(setting, "=")
		if !ok {
			return errors.New("use name=value, such as shared_buffers=128MB")
		}
		s.settings[name] = value
		return nil
	})
	return s
}

// excludesKine reports whether the run needs what kine lacks: revocation, or a scaled PostgreSQL.
func (s *scenario) excludesKine() bool { return s.age > 0 || s.Scale > 1 }

func (s *scenario) validate(systems []string) error {
	switch {
	case s.Scale < 1 || s.Scale > maxScale:
		return fmt.Errorf("--scale must be from 1 to %d", maxScale)
	case min(s.age, s.warm, s.window) < 0:
		return errors.New("--age, --warm and --steady can't be negative")
	case s.Scale > 1 && s.window == 0:
		return errors.New("--scale needs --steady: throughput is measured at full size")
	case s.excludesKine() && slices.Contains(systems, kineSync):
		return fmt.Errorf("%s can't be aged or scaled: remove it from --systems", kineSync)
	case (s.age > 0 || s.window > 0) && slices.Contains(systems, t4):
		// It can't revoke key leases, and its disk would also count the bucket's writes.
		return fmt.Errorf("%s can't run with --age or --steady: remove it from --systems", t4)
	}
	return nil
}
