package datadir

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/statedir"
	"kineshim/postgres/timelines"
)

// Builder creates and replaces the data directory. Its methods take the operation lock, and mark
// the data incomplete before their first destructive step.
type Builder struct {
	cfg       *postgres.Config
	log       *slog.Logger
	dir       *statedir.Dir
	runner    *pgexec.Runner
	dialer    *pgsession.Dialer
	conf      *pgconf.Writer
	process   *postmaster.Supervisor
	history   *timelines.Store
	inspector *Inspector
}

// NewBuilder returns a Builder that uses the given parts.
func NewBuilder(
	cfg *postgres.Config, dir *statedir.Dir, runner *pgexec.Runner, dialer *pgsession.Dialer,
	conf *pgconf.Writer, process *postmaster.Supervisor, history *timelines.Store, inspector *Inspector,
) *Builder {
	return &Builder{
		cfg: cfg, log: cfg.Log, dir: dir, runner: runner, dialer: dialer, conf: conf, process: process,
		history: history, inspector: inspector,
	}
}

// freshDataDir removes what earlier attempts have left, and returns an empty directory beside the
// data directory.
func (b *Builder) freshDataDir(ctx context.Context) (string, error) {
	if b.process.Running() {
		return "", postgres.ErrRunning
	}
	if err := CheckReplaceable(b.cfg.DataDir); err != nil {
		return "", err
	}
	if err := b.dir.Prepare(); err != nil {
		return "", err
	}
	if err := b.process.KillAll(ctx); err != nil {
		return "", err
	}
	b.releaseSharedMemory(ctx)
	fresh := b.cfg.DataDir + statedir.NewSuffix
	if err := os.RemoveAll(fresh); err != nil {
		return "", err
	}
	return fresh, b.dir.CreatePrivateDir(fresh)
}

// CheckReplaceable returns an error if a data directory can't be replaced by a rename, because it
// is a mount point. A btrfs subvolume can be renamed. A subdirectory such as pg_wal must not be a
// mount point either: after the next reboot, the mount would hide its replacement.
func CheckReplaceable(dataDir string) error {
	places := []string{dataDir}
	entries, _ := os.ReadDir(dataDir) // there may be none yet
	for _, e := range entries {
		if e.IsDir() {
			places = append(places, filepath.Join(dataDir, e.Name()))
		}
	}
	for _, place := range places {
		var st unix.Statx_t
		err := unix.Statx(unix.AT_FDCWD, place, unix.AT_SYMLINK_NOFOLLOW, 0, &st)
		if err == nil && st.Attributes_mask&st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 {
			return fmt.Errorf("%s must not be a mount point: mount the disk at %s instead", place, filepath.Dir(dataDir))
		}
	}
	return nil
}

// replaceDataDir moves a complete, synced directory into the place of the data directory, and
// removes the old one. If that is impossible, it is left for RemoveReplaced.
func (b *Builder) replaceDataDir(ctx context.Context, fresh, what string) error {
	if err := b.exchangeDataDir(ctx, fresh, what, false); err != nil {
		return err
	}
	if err := os.RemoveAll(b.cfg.DataDir + statedir.OldSuffix); err != nil {
		b.log.Warn("can't remove the replaced data yet", "error", err)
	}
	return nil
}

// exchangeDataDir is replaceDataDir, but keeps the old directory beside the new one: until
// DiscardPrevious if asPrevious is set, and otherwise until RemoveReplaced.
func (b *Builder) exchangeDataDir(ctx context.Context, fresh, what string, asPrevious bool) error {
	var d postgres.DataState
	if err := b.inspector.readControlOf(ctx, fresh, &d); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	// From here on ctx is ignored, because the rest is short.
	if asPrevious { // before the marker, after which a crash would get the directory removed
		if err := b.moveDataAside(b.previousDir()); err != nil {
			return err
		}
	}
	if err := b.dir.MarkData(false, what, d.SystemID, false); err != nil {
		return err
	}
	if err := statedir.RemoveDurably(b.dir.PromotionMarkerPath()); err != nil {
		return err
	}
	old := b.cfg.DataDir + statedir.OldSuffix
	if err := os.RemoveAll(old); err != nil {
		return err
	}
	if err := os.Rename(b.cfg.DataDir, old); err != nil && !os.IsNotExist(err) {
		return fmt.Errorf("the data directory must not be a mount point: %w", err)
	}
	if err := os.Rename(fresh, b.cfg.DataDir); err != nil {
		return err
	}
	if err := statedir.SyncDir(filepath.Dir(b.cfg.DataDir)); err != nil {
		return err
	}
	if err := b.dir.MarkData(true, what, d.SystemID, false); err != nil {
		return err
	}
	// Last, so that a crash in between costs only another clone.
	return b.dir.ForgetIntegrity()
}

// releaseSharedMemory removes the shared memory that a killed PostgreSQL has left: a segment, and
// some 1 MB in /dev/shm. PostgreSQL does that itself at its next start in the same directory. But
// that never happens once the directory has been replaced, and without one of the kernel's 4,096
// segments no PostgreSQL starts. So this starts it in the mode in which initdb checks settings,
// which creates its own shared memory, and changes no data. No process may use the directory.
func (b *Builder) releaseSharedMemory(ctx context.Context) {
	if there, err := statedir.Exists(b.cfg.DataDir); err != nil || !there {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	// A lock file may name a process ID that belongs to another process by now.
	err := b.process.RemoveLockFile()
	if err == nil {
		mode := []string{"--check"}
		if b.runner.Major() == 14 {
			mode = []string{"--boot", "-x0"}
		}
		args := append(mode, "-D", b.cfg.DataDir, "-c", "config_file="+b.conf.ConfPath(),
			"-c", "shared_buffers=1MB", "-c", "huge_pages=off")
		err = b.runner.RunCommand(ctx, b.runner.Command(syscall.SIGKILL, "postgres", args...), nil)
	}
	if err != nil { // as with data that no PostgreSQL can use
		b.log.Debug("can't release the old data directory's shared memory", "error", err)
	}
}
