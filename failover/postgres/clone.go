package postgres

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/service"
)

// Clone replaces the data directory by a copy of the peer's, which must be running. PostgreSQL must
// be stopped here (ErrRunning otherwise). The copy is made beside the old directory, which is
// removed only once the complete copy is in place; an incomplete old directory is removed first.
// After an error the old data directory is unchanged, or Inspect reports it as incomplete.
// If keepAt isn't "", the old directory is renamed to that instead of being removed.
func (s *Server) Clone(ctx context.Context, keepAt string, progress func(Progress)) error {
	release, err := s.acquire(ctx)
	if err != nil {
		return fmt.Errorf("clone: %w", err)
	}
	defer release()
	if err := s.clone(ctx, keepAt, reporter("clone", progress)); err != nil {
		return fmt.Errorf("clone: %w", err)
	}
	return nil
}

func (s *Server) clone(ctx context.Context, keepAt string, report func(string, uint64, uint64)) error {
	if s.damagedPeer.err != nil && time.Since(s.damagedPeer.at) < copyDamagedEvery {
		return s.damagedPeer.err
	}
	report("asking the peer", 0, 0)
	if err := s.canCopy(ctx); err != nil {
		return err
	}
	programs := s.binDir()
	report("preparing", 0, 0)
	fresh, err := s.freshDataDir(ctx)
	if err != nil {
		return err
	}
	d, err := s.Inspect(ctx)
	if err != nil {
		return err
	}
	if err := s.makeRoom(d); err != nil {
		return err
	}
	if d, err = s.Inspect(ctx); err != nil { // what remains
		return err
	}
	if err := errors.Join(s.writeConfig(s.toolPassfile(), s.renderPassfile()), s.writeTLS()); err != nil {
		return err
	}
	// Inspect has switched to other programs if the old data are of another version.
	s.fitting.Store(&programs)
	err = s.copyPeer(ctx, fresh, d, report)
	switch {
	case err == nil || !damagedPeer.MatchString(err.Error()):
	case d.Complete:
		s.damagedPeer = blamed{fmt.Errorf("the primary has damaged pages, and the data here may still have them whole, so they aren't replaced: see failures.md. "+
			"If nobody needs this node's old data any more: systemctl stop kineshim, rm -r %s, systemctl start kineshim", service.ShellQuote(s.cfg.DataDir)), time.Now()}
		err = s.damagedPeer.err
	default:
		s.log.Error("the primary has damaged pages, and this copy will have them too: everything else is then on two disks. See failures.md", "error", err)
		if fresh, err = s.freshDataDir(ctx); err == nil {
			err = s.copyPeer(ctx, fresh, d, report, "--no-verify-checksums")
		}
	}
	if err != nil {
		os.RemoveAll(fresh)
		return err
	}
	switch {
	case keepAt != "" && d.Exists:
		err = s.moveDataAside(keepAt)
	case d.Complete:
		err = s.keepWhatClonesReplace(ctx, d)
	}
	if err != nil {
		os.RemoveAll(fresh)
		return err
	}
	report("putting the copy in place", 0, 0)
	return s.replaceDataDir(ctx, fresh, "clone")
}

// copyDamagedEvery is the pause between attempts to copy a primary with damaged pages onto good
// data. It may have been repaired.
const copyDamagedEvery = 10 * time.Minute

// damagedPeer matches pg_basebackup's message about pages with a wrong checksum. It comes at the
// end, and the copy is of no use then.
var damagedPeer = regexp.MustCompile(`checksum error occurred`)

// copyPeer copies the peer's data into the fresh directory, if there is room for them beside the
// old data.
func (s *Server) copyPeer(ctx context.Context, fresh string, old DataState, report func(string, uint64, uint64), more ...string) error {
	s.log.Info("cloning", "from", s.cfg.Peer.Host, "port", s.cfg.Peer.Port)
	cmd := s.command(syscall.SIGKILL, "pg_basebackup", append([]string{"-D", fresh, "-X", "stream", "--checkpoint=fast",
		"--progress", "--no-password",
		// Nobody reads it, and the primary would write it to a temporary file, which
		// temp_file_limit bounds.
		"--no-manifest",
		"-d", s.peerConninfo(cloneName, s.peerAddress(ctx))}, more...)...)
	report("waiting for the peer's checkpoint", 0, 0)
	dense, files := density(s.cfg.DataDir) // before the copy starts, which doesn't wait
	copying, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	began := false
	err := s.tool(copying, cmd, func(line string) {
		done, total, ok := parseKilobytes(line)
		if !ok {
			return
		}
		if !began { // later on, the copy itself has taken space
			began = true
			if err := s.roomFor(uint64(float64(total-min(total, done))*dense), files, old); err != nil {
				giveUp(err)
			}
		}
		report("copying", done, max(done, total))
	})
	if cause := context.Cause(copying); err != nil && errors.Is(cause, ErrNoRoom) {
		return cause
	}
	return err
}

// canCopy checks with the peer that its database can run here.
func (s *Server) canCopy(ctx context.Context) error {
	if s.Running() {
		return ErrRunning
	}
	if err := s.prepareDirs(); err != nil { // ErrInUse takes precedence
		return err
	}
	stream, err := s.peerStream(ctx)
	if err != nil {
		return err
	}
	defer CloseSession(stream)
	return s.fitPeer(ctx, stream)
}

// cloneReserve is how much space a clone leaves free, since WAL arrives with the copy.
const cloneReserve = 64 << 20

// roomFor returns ErrNoRoom if a copy with that many bytes and files doesn't fit beside the old
// data directory. Without an old directory the copy is tried anyway, as nothing could be removed
// for it.
func (s *Server) roomFor(size uint64, files int64, old DataState) error {
	if !old.Exists {
		return nil
	}
	r, err := s.space(filepath.Dir(s.cfg.DataDir))
	if err != nil {
		s.log.Warn("can't tell whether the copy fits on the disk", "error", err)
		return nil
	}
	var lacks string
	if need := size + cloneReserve; uint64(max(r.Free, 0)) < need {
		lacks = fmt.Sprintf("%d MiB, and %d MiB", need>>20, r.Free>>20)
	} else if need := files + fsutil.FullInodes; r.Inodes > 0 && r.FreeInodes < need {
		lacks = fmt.Sprintf("about %d inodes, one for each file, and %d", need, r.FreeInodes)
	}
	if lacks == "" {
		return nil
	}
	return fmt.Errorf("%w: the copy takes %s are free on the disk of %s: free some space. The old data are kept until the copy is complete; "+
		"if nobody needs this node's old data any more: systemctl stop kineshim, rm -r %s, systemctl start kineshim",
		ErrNoRoom, lacks, s.cfg.DataDir, service.ShellQuote(s.cfg.DataDir))
}

// density returns which share of their nominal size the files below the directory take on the disk.
// It is less than 1 on a file system that compresses, and a copy will shrink as much. files is
// their number, of which a copy has about as many.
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

// keepWhatClonesReplace keeps the WAL that only the old data directory has. After a forced
// promotion of the peer it may contain acknowledged writes. If that part can't be told or copied,
// because the peer doesn't answer or the disk is full, all WAL is moved aside, which takes no room.
func (s *Server) keepWhatClonesReplace(ctx context.Context, d DataState) error {
	stream, err := s.peerStream(ctx)
	if err == nil {
		defer CloseSession(stream)
		var peer peerState
		if peer, err = askPeer(ctx, stream); err == nil && peer.systemID == d.SystemID {
			err = s.keepDiverged(d, peer)
		}
	}
	if err == nil {
		return nil
	}
	dir := s.tailDir(time.Now())
	s.log.Warn("can't copy the WAL that only the replaced data have: keeping all of theirs", "dir", dir, "error", err)
	if err = fsutil.MkdirAll(filepath.Dir(dir), 0o700); err == nil {
		err = os.Rename(s.walDir(), dir) // from here on, Inspect calls the data incomplete
	}
	if err != nil {
		return fmt.Errorf("keep the WAL of the replaced data: %w", err)
	}
	return errors.Join(syncDir(filepath.Dir(dir)), pruneTails(dir))
}

// moveDataAside renames the stopped data directory, which is absent afterwards.
func (s *Server) moveDataAside(to string) error {
	if err := os.Rename(s.cfg.DataDir, to); err != nil {
		return fmt.Errorf("set the old data directory aside: %w", err)
	}
	s.log.Warn("the old data directory is kept", "dir", to)
	return syncDir(filepath.Dir(to))
}

// cloneName is the application_name of a running clone, which is not one of the synchronous
// standbys.
const cloneName = "kineshim_clone"

// makeRoom removes a data directory that is useless because a rewind or a clone was interrupted.
func (s *Server) makeRoom(d DataState) error {
	if err := os.RemoveAll(s.cfg.DataDir + oldSuffix); err != nil {
		return err
	}
	var m dataMarker
	marked, err := readMarker(s.dataMarkerPath(), &m)
	if errors.Is(err, errNoMarker) {
		return nil
	}
	if err != nil || !marked || m.Complete || !d.Exists {
		return err
	}
	return os.RemoveAll(s.cfg.DataDir)
}

var kilobytesPattern = regexp.MustCompile(`(\d+)/(\d+) kB`)

// parseKilobytes reads a progress line of pg_basebackup or pg_rewind: "12345/67890 kB (18%), …".
func parseKilobytes(line string) (doneBytes, totalBytes uint64, ok bool) {
	m := kilobytesPattern.FindStringSubmatch(line)
	if m == nil {
		return 0, 0, false
	}
	done, err1 := strconv.ParseUint(m[1], 10, 50)
	total, err2 := strconv.ParseUint(m[2], 10, 50)
	return done << 10, total << 10, err1 == nil && err2 == nil
}
