package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"time"

	"kineshim/failover/postgres"
	"kineshim/failover/postgres/pgexec"
	"kineshim/failover/postgres/pgsession"
	"kineshim/failover/postgres/statedir"
	"kineshim/failover/postgres/timelines"
	"kineshim/internal/damage"
	"kineshim/internal/fsutil"
	"kineshim/internal/process/service"
)

// Clone replaces the data directory with a copy of the peer's, which must be running. PostgreSQL
// must be stopped here (ErrRunning otherwise). The copy is created beside the old directory, and
// replaces it only when it is complete; what an interrupted operation has left is removed first.
// After an error the old data directory is unchanged, or Inspect reports it as incomplete.
//
// The old directory is renamed to keepAt. If that is "", it is kept until DiscardPrevious, if there
// is enough free space.
func (b *Builder) Clone(ctx context.Context, keepAt string, progress func(postgres.Progress)) error {
	release, err := b.dir.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("clone: %w", err)
	}
	defer release()
	if err := b.clone(ctx, keepAt, postgres.NewReporter("clone", progress)); err != nil {
		return fmt.Errorf("clone: %w", err)
	}
	return nil
}

func (b *Builder) clone(ctx context.Context, keepAt string, report postgres.Reporter) error {
	report("querying the peer", 0, 0)
	if err := b.canCopy(ctx); err != nil {
		return err
	}
	programs := b.runner.BinDir()
	report("preparing", 0, 0)
	fresh, err := b.freshDataDir(ctx)
	if err != nil {
		return err
	}
	d, err := b.inspector.Inspect(ctx)
	if err != nil {
		return err
	}
	if err := b.removeUnusable(d); err != nil {
		return err
	}
	if d, err = b.inspector.Inspect(ctx); err != nil { // what remains
		return err
	}
	if err := errors.Join(b.dir.WriteFile(b.dir.ToolPassfile(), b.conf.RenderPassfile()), b.conf.WriteTLS()); err != nil {
		return err
	}
	// Inspect has switched to other programs if the old data is from another version.
	b.runner.UseBinDir(programs)
	if err := b.copyUsable(ctx, fresh, d, report); err != nil {
		os.RemoveAll(fresh)
		return err
	}
	switch {
	case keepAt != "" && d.Exists:
		err = b.moveDataAside(keepAt)
	case d.Complete:
		err = b.keepReplacedWAL(ctx, d)
	}
	if err != nil {
		os.RemoveAll(fresh)
		return err
	}
	report("putting the copy in place", 0, 0)
	if b.keepsPrevious() {
		return b.exchangeDataDir(ctx, fresh, "clone", true)
	}
	return b.replaceDataDir(ctx, fresh, "clone")
}

// copyUsable is copyPeer, with another attempt for each obstacle that may be removed.
func (b *Builder) copyUsable(
	ctx context.Context, fresh string, old postgres.DataState, report postgres.Reporter,
) error {
	again := func(more ...string) error {
		if _, err := b.freshDataDir(ctx); err != nil {
			return err
		}
		return b.copyPeer(ctx, fresh, old, report, more...)
	}
	err := b.copyPeer(ctx, fresh, old, report)
	// Otherwise the previous directory may be the better of the two.
	if errors.Is(err, postgres.ErrNoRoom) && b.hasPrevious() && old.Complete && old.Damage.Scope == damage.None {
		if err = b.DiscardPrevious(); err == nil {
			err = again()
		}
	}
	if err != nil && damagedPeer.MatchString(err.Error()) && !old.Complete {
		b.log.Error(
			"the primary has damaged pages; cloning them too so that the rest of the data is replicated. See "+
				"docs/understand/failures.md",
			"error", err)
		err = again("--no-verify-checksums")
	}
	return err
}

// damagedPeer matches pg_basebackup's message about pages with a wrong checksum. It comes at the
// end, and the copy is then unusable.
var damagedPeer = regexp.MustCompile(`checksum error occurred`)

// copyPeer copies the peer's data into the fresh directory, if it fits beside the old data.
func (b *Builder) copyPeer(
	ctx context.Context, fresh string, old postgres.DataState, report postgres.Reporter, more ...string,
) error {
	b.log.Info("cloning", "from", b.cfg.PeerHost(), "port", b.cfg.Peer.Port)
	cmd := b.runner.Command(syscall.SIGKILL, "pg_basebackup",
		append([]string{"-D", fresh, "-X", "stream", "--checkpoint=fast",
			"--progress", "--no-password",
			// The manifest is unused, and the primary would write it to a temporary file, subject to
			// temp_file_limit.
			"--no-manifest",
			"-d", b.conf.PeerConninfo(cloneName, b.dialer.PeerAddress(ctx))}, more...)...)
	report("waiting for the peer's checkpoint", 0, 0)
	dense, files := density(b.cfg.DataDir) // before the copy starts, which doesn't wait
	copying, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	began := false
	err := b.runner.RunCommand(copying, cmd, func(line string) {
		done, total, ok := pgexec.ParseKilobytes(line)
		if !ok {
			return
		}
		if !began { // later on, the copy itself has taken space
			began = true
			if err := b.checkSpace(uint64(float64(total-min(total, done))*dense), files, old); err != nil {
				giveUp(err)
			}
		}
		report("copying", done, max(done, total))
	})
	if cause := context.Cause(copying); err != nil && errors.Is(cause, postgres.ErrNoRoom) {
		return cause
	}
	return err
}

// canCopy checks with the peer that its database can run here.
func (b *Builder) canCopy(ctx context.Context) error {
	if b.process.Running() {
		return postgres.ErrRunning
	}
	if err := b.dir.Prepare(); err != nil { // ErrInUse takes precedence
		return err
	}
	stream, err := b.dialer.PeerStream(ctx)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(stream)
	return b.runner.SelectForPeer(ctx, stream)
}

// cloneReserve is how much space a clone leaves free, since WAL arrives with the copy.
const cloneReserve = 64 << 20

// checkSpace returns ErrNoRoom if a copy with that many bytes and files doesn't fit beside the old
// data directory. Without an old directory the copy is tried anyway, as nothing could be removed
// for it.
func (b *Builder) checkSpace(size uint64, files int64, old postgres.DataState) error {
	removable := b.cfg.DataDir
	if b.hasPrevious() {
		removable = b.previousDir()
	} else if !old.Exists {
		return nil
	}
	r, err := b.dir.Space(filepath.Dir(b.cfg.DataDir))
	if err != nil {
		b.log.Warn("can't check free space for the clone", "error", err)
		return nil
	}
	var lacks string
	if need := size + cloneReserve; uint64(max(r.Free, 0)) < need {
		lacks = fmt.Sprintf("%d MiB, and %d MiB", need>>20, r.Free>>20)
	} else if need := files + fsutil.FullInodes; r.Inodes > 0 && r.FreeInodes < need {
		lacks = fmt.Sprintf("about %d inodes, one per file, and %d", need, r.FreeInodes)
	}
	if lacks == "" {
		return nil
	}
	return fmt.Errorf(
		"%w: the copy needs %s are free on the disk of %s: free some space. "+
			"The old data is kept until the copy is complete; "+
			"if this node's old data is no longer needed: systemctl stop kineshim, rm -r %s, systemctl start kineshim",
		postgres.ErrNoRoom,
		lacks,
		b.cfg.DataDir,
		service.ShellQuote(removable),
	)
}

// density returns the ratio of disk usage to apparent size for the files in a directory. It is less
// than 1 on a file system that compresses, and a copy will shrink as much. files is their number,
// of which a copy has about as many.
func density(dir string) (dense float64, files int64) {
	var taken, sizes uint64
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		fi, err := d.Info()
		if err != nil {
			return err
		}
		taken += uint64(fi.Sys().(*syscall.Stat_t).Blocks) * 512
		sizes += uint64(fi.Size())
		files++
		return nil
	})
	if err != nil || sizes == 0 || taken > sizes {
		return 1, files
	}
	return float64(taken) / float64(sizes), files
}

// keepReplacedWAL keeps the WAL that only the old data directory has. After a forced promotion of
// the peer it may contain acknowledged writes. If that part can't be identified or copied, because
// the peer is unreachable or the disk is full, all WAL is moved aside, which needs no free space.
func (b *Builder) keepReplacedWAL(ctx context.Context, d postgres.DataState) error {
	stream, err := b.dialer.PeerStream(ctx)
	if err == nil {
		defer pgsession.CloseSession(stream)
		var peer timelines.Peer
		if peer, err = timelines.QueryPeer(ctx, stream); err == nil && peer.SystemID == d.SystemID {
			err = b.history.KeepDiverged(d, peer)
		}
	}
	if err == nil {
		return nil
	}
	dir := b.history.TailDir(time.Now())
	b.log.Warn("can't copy the diverged WAL; keeping all WAL of the replaced data directory", "dir", dir, "error", err)
	if err = fsutil.MkdirAll(filepath.Dir(dir), 0o700); err == nil {
		err = os.Rename(b.dir.WALDir(), dir) // from here on, Inspect reports the data as incomplete
	}
	if err != nil {
		return fmt.Errorf("keep the WAL of the replaced data: %w", err)
	}
	return errors.Join(statedir.SyncDir(filepath.Dir(dir)), timelines.PruneTails(dir))
}

// moveDataAside renames the stopped data directory, which is absent afterwards.
func (b *Builder) moveDataAside(to string) error {
	if err := os.Rename(b.cfg.DataDir, to); err != nil {
		return fmt.Errorf("rename the old data directory: %w", err)
	}
	b.log.Warn("the old data directory is kept", "dir", to)
	return statedir.SyncDir(filepath.Dir(to))
}

// cloneName is the application_name of a running clone, which is not one of the synchronous
// standbys.
const cloneName = "kineshim_clone"

// removeUnusable removes a data directory that is useless because a rewind or a clone was
// interrupted.
func (b *Builder) removeUnusable(d postgres.DataState) error {
	if err := os.RemoveAll(b.cfg.DataDir + statedir.OldSuffix); err != nil {
		return err
	}
	var m statedir.DataMarker
	marked, err := statedir.ReadMarker(b.dir.DataMarkerPath(), &m)
	if errors.Is(err, statedir.ErrBadMarker) {
		return nil
	}
	if err != nil || !marked || m.Complete || !d.Exists {
		return err
	}
	return os.RemoveAll(b.cfg.DataDir)
}
