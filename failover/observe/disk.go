package observe

import (
	"context"

	"kineshim/failover/datanode"
	"kineshim/failover/disk"
)

func watchDisk(ctx context.Context, n *datanode.Node) {
	n.Disk.Run(ctx, func(s disk.State) {
		if t := s.Trouble(); t != "" {
			n.Log.Warn("disk: "+t, "dir", n.DataDir)
		} else {
			n.Log.Info("the disk has recovered", "dir", n.DataDir, "freeBytes", s.Free)
		}
		n.Push.Send()
		n.Decide.Send()
	})
}
