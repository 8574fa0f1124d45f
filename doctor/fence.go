package doctor

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"sync"

	"kineshim/doctor/access"
	"kineshim/doctor/finding"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/workloads/fence"
)

const fenceCheck = "power switch"

// checkSwitches reads the state of each power switch, and switches nothing.
func (n *node) checkSwitches(ctx context.Context, files access.Files) health.Report {
	names := slices.Sorted(maps.Keys(n.cfg.Workloads.Fence))
	found := make([]health.Report, len(names))
	var asked sync.WaitGroup
	for i, name := range names {
		asked.Go(func() { found[i] = n.checkSwitch(ctx, files, name, n.cfg.Workloads.Fence[name]) })
	}
	asked.Wait()
	return slices.Concat(found...)
}

// checkOtherSwitch reads the one switch that this server would use. It leaves that alone while the other
// server is unreachable: many devices allow one session at a time, and kineshim may need it for a power cut.
func (n *node) checkOtherSwitch(ctx context.Context, p Probes) health.Report {
	other := n.cfg.Other()
	cfg, configured := n.cfg.Workloads.Fence[other]
	f := finding.Group{Check: fenceCheck}
	switch {
	case !configured:
	case !n.isRunning(other):
		f.Unsure("wait", "%s's switch isn't read while that server is unreachable", other)
	default:
		return n.checkSwitch(ctx, p.Files, other, cfg)
	}
	return f.All
}

func (n *node) checkSwitch(ctx context.Context, files access.Files, name string, cfg config.Fence) health.Report {
	f := finding.Group{Check: fenceCheck}
	s := fence.New(cfg)
	switch uid := os.Geteuid(); {
	case !n.user.known || uid != 0 && uid != n.user.UID:
		f.Unsure("run it as root, once the service is installed: sudo shimctl doctor",
			"%s's switch was not checked, because its agent must run as the service's user", name)
		return f.All
	case cfg.OptionsFile != "" && access.Check(files, n.user.User, cfg.OptionsFile, 4) != nil:
		// The agent must not get a file that only root can read.
		f.Fail(healthcode.PowerSwitchTrouble, "let the service's user read that file; sudo shimctl doctor shows how",
			"%s's switch can't be used, because the service can't read %s", name, cfg.OptionsFile)
		return f.All
	case uid != n.user.UID:
		s = s.As(n.user.Credential())
	}
	switch off, err := s.IsOff(ctx); {
	case errors.Is(err, context.DeadlineExceeded): // doctor's limit, which is shorter than the switch's
		f.Unsure("check that the switch is reachable from this server", "%s's switch did not answer within %v",
			name, checkTimeout)
	case err != nil:
		f.Fail(healthcode.PowerSwitchTrouble, "check the switch and workloads.fence."+name+"; see docs/set-up/fencing.md",
			"%s's switch: %v", name, err)
	case off && n.isRunning(name):
		f.Fail(healthcode.PowerSwitchTrouble, "fix workloads.fence."+name+" now: with this switch, a pod could run twice",
			"%s's switch reports off, but %s is running: it is not that server's only power source", name, name)
	case off:
		f.Warn(healthcode.ServerSwitchedOff, "when "+name+" should start: sudo shimctl node on "+name,
			"%s's switch is off", name)
	default:
		f.OK("%s's switch answers, and is on", name)
	}
	return f.All
}

// isRunning reports whether the server is known to have power.
func (n *node) isRunning(name string) bool {
	return name == n.cfg.Name || slices.ContainsFunc(n.status.GetNodes(), func(s *proto.NodeStatus) bool {
		return s.Name == name && s.Reachable
	})
}
