package k3sdata

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/k3s/k3sconfig"
)

// storageFlag is where new local volumes are created. Each k3s that starts sets it for the whole cluster.
const storageFlag = "default-local-storage-path"

func storagePath(f k3sconfig.Flags) string {
	dataDir := cmp.Or(f.Shared("data-dir"), f.Shared("d"), k3sconfig.DefaultDataDir)
	return filepath.Clean(cmp.Or(f.Shared(storageFlag), filepath.Join(dataDir, "storage")))
}

// storagePathToInherit returns "" if k needs none. A server that has run keeps what it inherited before.
func storagePathToInherit(k k3sconfig.Server, model k3sconfig.Flags) string {
	own := k.OwnFlags()
	switch {
	case own[storageFlag] != nil:
		return ""
	case k.HasData:
		return k.Flags().Shared(storageFlag)
	case storagePath(own) == storagePath(model):
		return ""
	}
	return storagePath(model)
}

// StoragePathRemedy has the steps, one on each line, for a difference that CompareStoragePath reports.
const StoragePathRemedy = "on both servers, set the same " + storageFlag + " in " + k3sconfig.DefaultFile + "\n" +
	"remove that option from k3s.service and config.yaml.d, and run: sudo shimctl maintenance restart --k3s\n" +
	"existing volumes don't move: for their backups, add the former path to /etc/kineshim-volumes.conf on both servers"

// CompareStoragePath describes how k's storage path differs from another server's; "" if it doesn't. Such a
// cluster works, so callers only warn.
func (c *Cluster) CompareStoragePath(k k3sconfig.Server) (string, error) {
	own := k.Flags()
	if slices.Contains(strings.Split(own.Shared("disable"), ","), "local-storage") {
		return "", nil
	}

	others, _, err := c.otherServers(k)
	if err != nil {
		return "", err
	}
	for _, n := range others {
		if here, there := storagePath(own), storagePath(n.Flags); here != there {
			return fmt.Sprintf("k3s's storage path is %q here, and %q on %s. Both servers create new volumes in the "+
				"path of the k3s that started last, where they may not be backed up", here, there, n.Name), nil
		}
	}
	return "", nil
}
