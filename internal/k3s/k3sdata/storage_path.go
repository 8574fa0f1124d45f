package k3sdata

import (
	"cmp"
	"path/filepath"

	"kineshim/internal/k3s/k3sconfig"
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
