package pgconf

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"kineshim/internal/process/memory"
	"kineshim/postgres"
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
		{"wal_compression", w.walCompression()},
	}
}

// walCompression prefers lz4, which needs PostgreSQL 15. It is much faster than pglz, so a deletion of
// compacted rows is more likely to end before the kernel writes its pages. The standby must have lz4
// anyway, to read the values that this server compresses.
func (w *Writer) walCompression() string {
	if dir := w.lz4BinDir.Load(); dir != nil && *dir == w.runner.BinDir() {
		return "lz4"
	}
	return "on"
}

// detectLZ4 takes any error for a no, because pglz always works.
func (w *Writer) detectLZ4(ctx context.Context) {
	w.lz4BinDir.Store(nil)
	dir := w.runner.BinDir()
	if trySettings(ctx, dir, map[string]string{"wal_compression": "lz4"}, w.dir.User.Apply) == nil {
		w.lz4BinDir.Store(&dir)
	}
}

// HasLZ4 reports whether the programs in binDir were built with lz4. It tries the compression of values,
// because version 14 has none for WAL.
func (w *Writer) HasLZ4(ctx context.Context, binDir string) (has, known bool) {
	err := trySettings(ctx, binDir, map[string]string{"default_toast_compression": "lz4"}, w.dir.User.Apply)
	return err == nil, err == nil || errors.Is(err, postgres.ErrSettings)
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
