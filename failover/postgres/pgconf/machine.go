package pgconf

import (
	"fmt"
	"io/fs"
	"os"

	"kineshim/internal/process/memory"
)

// maxDirtyBytes take a slow disk about as long to write as PostgreSQL's 1,500 files take to sync.
const maxDirtyBytes = 128 << 20

// machineSettings are the defaults that depend on the machine.
func (w *Writer) machineSettings() [][2]string {
	buffers := memory.Here().SharedBuffers
	if len(w.operator().applications) > 0 { // their queries aren't answered from kineshim's memory
		buffers = max(buffers, min(memory.Here().Heap/16, 128<<20))
	}
	return [][2]string{
		{"shared_buffers", fmt.Sprintf("%dMB", buffers>>20)},
		{"recovery_init_sync_method", syncMethod(os.DirFS("/"))},
	}
}

// syncMethod chooses how a server that starts in recovery syncs its files. One syncfs is much faster
// than an fsync for each, unless other programs have written a lot, because it waits for their data
// too. Before Linux 5.8, it doesn't report write errors.
func syncMethod(root fs.FS) string {
	release, _ := fs.ReadFile(root, "proc/sys/kernel/osrelease")
	var major, minor int
	_, _ = fmt.Sscanf(string(release), "%d.%d", &major, &minor) // an unknown version counts as old
	if major*1000+minor < 5008 || memory.Info(root, "Dirty")+memory.Info(root, "Writeback") > maxDirtyBytes {
		return "fsync"
	}
	return "syncfs"
}
