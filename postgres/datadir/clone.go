package datadir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/statedir"
	"kineshim/postgres/timelines"
)

// Clone replaces the data directory with a copy of the peer's, which must be running. PostgreSQL
// must be stopped here (ErrRunning otherwise). The copy is created beside the old directory, and
// replaces it only when it is complete; what an interrupted operation has left is removed first.
// After an error the old data directory is unchanged, or Inspect reports it as incomplete.
//
// The old directory is renamed to keepAt. If that is "", it is kept until DiscardPrevious, if it is
// damaged or there is plenty of free space.
func (b *Builder) Clone(ctx context.Context, keepAt string, progress func(postgres.Progress)) error {
	return b.cloneLocked(ctx, cloneJob{keepAt: keepAt, report: postgres.NewReporter("clone", progress)})
}

// CloneDamaged is Clone for a peer with known damage. It copies invalid pages too.
func (b *Builder) CloneDamaged(ctx context.Context, keepAt string, progress func(postgres.Progress)) error {
	return b.cloneLocked(ctx, cloneJob{keepAt: keepAt, peerDamaged: true, report: postgres.NewReporter("clone", progress)})
}

// cloneJob is one attempt to clone.
type cloneJob struct {
	keepAt      string
	peerDamaged bool
	report      postgres.Reporter
	// old is the data that the copy replaces.
	old postgres.DataState
}

func (b *Builder) cloneLocked(ctx context.Context, job cloneJob) error {
	release, err := b.dir.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("clone: %w", err)
	}
	defer release()
	if err := b.clone(ctx, job); err != nil {
		return fmt.Errorf("clone: %w", err)
	}
	return nil
}

func (b *Builder) clone(ctx context.Context, job cloneJob) error {
	job.report("querying the peer", 0, 0)
	if err := b.canCopy(ctx); err != nil {
		return err
	}
	programs := b.runner.BinDir()
	job.report("preparing", 0, 0)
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
	if job.old, err = b.inspector.Inspect(ctx); err != nil { // what remains
		return err
	}
	if err := errors.Join(b.dir.WriteFile(b.dir.ToolPassfile(), b.conf.RenderPassfile()), b.conf.WriteTLS()); err != nil {
		return err
	}
	// Inspect has switched to other programs if the old data is from another version.
	b.runner.UseBinDir(programs)
	if err := b.copyUsable(ctx, fresh, job); err != nil {
		os.RemoveAll(fresh)
		return err
	}
	switch {
	case job.keepAt != "" && job.old.Exists:
		err = b.moveDataAside(job.keepAt)
	case job.old.Complete:
		err = b.keepReplacedWAL(ctx, job.old)
	}
	if err != nil {
		os.RemoveAll(fresh)
		return err
	}
	job.report("putting the copy in place", 0, 0)
	// If the keys here have passed a scrub, what an earlier clone has replaced is the worse of the two.
	if job.old.Verified.Keys && job.old.Complete {
		if err := b.DiscardPrevious(); err != nil {
			return err
		}
	}
	if b.keepsPrevious(job.old) {
		return b.exchangeDataDir(ctx, fresh, postgres.Cloned, true)
	}
	return b.replaceDataDir(ctx, fresh, postgres.Cloned)
}

// copyUsable is copyPeer, with another attempt for each obstacle that may be removed.
func (b *Builder) copyUsable(ctx context.Context, fresh string, job cloneJob) error {
	again := func() error {
		if _, err := b.freshDataDir(ctx); err != nil {
			return err
		}
		return b.copyPeer(ctx, fresh, job)
	}
	err := b.copyPeer(ctx, fresh, job)
	// Otherwise the previous directory may be the best copy.
	bothIntact := job.old.Complete && len(job.old.Damage) == 0 && !job.peerDamaged
	if errors.Is(err, postgres.ErrNoRoom) && b.hasPrevious() && bothIntact {
		if err = b.DiscardPrevious(); err == nil {
			err = again()
		}
	}
	if err != nil && damagedPeer.MatchString(err.Error()) && !job.old.Complete {
		b.log.Error(
			"the primary has damaged pages; cloning them too so that the rest of the data is replicated. See "+
				"docs/understand/failures.md",
			"error", err)
		job.peerDamaged = true
		err = again()
	}
	return err
}

// damagedPeer matches pg_basebackup's message about pages with a wrong checksum. It comes at the
// end, and the copy is then unusable.
var damagedPeer = regexp.MustCompile(`checksum error occurred`)

// copyPeer copies the peer's data into the fresh directory, if it fits beside the old data.
func (b *Builder) copyPeer(ctx context.Context, fresh string, job cloneJob) error {
	var more []string
	if job.peerDamaged {
		more = []string{"--no-verify-checksums"}
	}
	b.log.Info("cloning", "from", b.cfg.PeerHost(), "port", b.cfg.Peer.Port)
	cmd := b.runner.Command(syscall.SIGKILL, "pg_basebackup",
		append([]string{"-D", fresh, "-X", "stream", "--checkpoint=fast",
			"--progress", "--no-password",
			// The manifest is unused, and the primary would write it to a temporary file, subject to
			// temp_file_limit.
			"--no-manifest",
			"-d", b.conf.PeerConninfo(cloneName, b.dialer.PeerAddress(ctx))}, more...)...)
	job.report("waiting for the peer's checkpoint", 0, 0)
	here := footprintOf(b.cfg.DataDir) // before the copy starts, which doesn't wait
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
			rest := int64(float64(total-min(total, done)) * here.density())
			if err := b.checkSpace(rest, here.files, job); err != nil {
				giveUp(err)
			}
		}
		job.report("copying", done, max(done, total))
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
