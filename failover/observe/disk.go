package observe

import (
	"context"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/state"
	"kineshim/internal/disk"
)

func watchDisk(ctx context.Context, n *datanode.Node) {
	wasLow := false
	n.Disk.Run(ctx, func(s disk.State) {
		if wasLow && !s.Low {
			n.Update(func(s *state.State, _ time.Time) { s.SpaceReturned() })
		}
		wasLow = s.Low

		if t := s.Trouble(); t != "" {
			n.Log.Warn("disk: "+t, "dir", n.DataDir)
		} else {
			n.Log.Info("the disk has recovered", "dir", n.DataDir, "freeBytes", s.Free)
		}
		n.Push.Send()
		n.Decide.Send()
	})
}
