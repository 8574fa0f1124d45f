package doctor

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"sync"
	"syscall"

	"kineshim/internal/config"
	"kineshim/proto"
	"kineshim/workloads/fence"
)

const fenceCheck = "power switch"

// checkSwitches reads the state of each power switch, and switches nothing.
func (n *node) checkSwitches(ctx context.Context, files Files) []Finding {
	names := slices.Sorted(maps.Keys(n.cfg.Workloads.Fence))
	found := make([][]Finding, len(names))
	var asked sync.WaitGroup
	for i, name := range names {
		asked.Go(func() { found[i] = n.checkSwitch(ctx, files, name, n.cfg.Workloads.Fence[name]) })
	}
	asked.Wait()
	return slices.Concat(found...)
}

func (n *node) checkSwitch(ctx context.Context, files Files, name string, cfg config.Fence) []Finding {
	f := findings{check: fenceCheck}
	s := fence.New(cfg)
	switch uid := os.Geteuid(); {
	case !n.user.known || uid != 0 && uid != n.user.UID:
		f.warn("run it as root, once the service is installed: sudo shimctl doctor",
			"%s's switch was not checked, because its agent must run as the service's user", name)
		return f.all
	case cfg.OptionsFile != "" && checkAccess(files, n.user.User, cfg.OptionsFile, 4) != nil:
		return nil // checkNamedFiles reports it. The agent must not get a file that only root can read.
	case uid != n.user.UID:
		s = s.As(n.user.credential())
	}
	switch off, err := s.IsOff(ctx); {
	case errors.Is(err, context.DeadlineExceeded): // doctor's limit, which is shorter than the switch's
		f.warn("check that the switch is reachable from this server", "%s's switch did not answer within %v",
			name, checkTimeout)
	case err != nil:
		f.fail("check the switch and workloads.fence."+name+"; see docs/set-up/fencing.md", "%s's switch: %v", name, err)
	case off && n.isRunning(name):
		f.fail("fix workloads.fence."+name+" now: with this switch, a pod could run twice",
			"%s's switch reports off, but %s is running: it is not that server's only power source", name, name)
	case off:
		f.warn("switch it on when "+name+" should start; kineshim never does", "%s's switch is off", name)
	default:
		f.ok("%s's switch answers, and is on", name)
	}
	return f.all
}

// isRunning reports whether the server is known to have power.
func (n *node) isRunning(name string) bool {
	return name == n.cfg.Name || slices.ContainsFunc(n.status.GetNodes(), func(s *proto.NodeStatus) bool {
		return s.Name == name && s.Reachable
	})
}

// credential relies on os/user, which lists the primary group first.
func (u User) credential() *syscall.Credential {
	c := &syscall.Credential{Uid: uint32(u.UID), Gid: uint32(u.GIDs[0])}
	for _, gid := range u.GIDs {
		c.Groups = append(c.Groups, uint32(gid))
	}
	return c
}
