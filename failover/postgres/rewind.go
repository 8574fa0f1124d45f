package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"time"

	"kineshim/internal/pgwire"
	"kineshim/internal/record"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// pollPeerCheckpoint is how often Rewind checks whether the peer's pg_control has its new
	// timeline.
	pollPeerCheckpoint = 250 * time.Millisecond
	// peerCheckpointWithin bounds that wait. The peer starts a checkpoint a few seconds after its
	// promotion.
	peerCheckpointWithin = 2 * time.Minute
)

// Rewind takes the data directory back to where the peer's history left it, so that it can follow
// the peer. PostgreSQL must be stopped (ErrRunning otherwise), the data directory complete
// (ErrDataIncomplete) and the peer running. WAL that only this node has is first copied to
// StateDir/diverged.
//
// Everything that can be checked is checked before anything is changed, and such an error leaves
// the data directory as it was. A server that wasn't stopped cleanly must finish its recovery
// first. That writes WAL of its own, perhaps on a timeline that the peer continues. From then on,
// an error or a cancelled ctx leaves the data directory unusable. Inspect and Start know that, and
// Clone repairs it. If the data are still usable after ErrNoPeer or ErrNoResources, another attempt
// may succeed.
func (s *Server) Rewind(ctx context.Context, progress func(Progress)) error {
	release, err := s.acquire(ctx)
	if err != nil {
		return fmt.Errorf("rewind: %w", err)
	}
	defer release()
	if err := s.rewind(ctx, reporter("rewind", progress)); err != nil {
		return fmt.Errorf("rewind: %w", explainFailure(err))
	}
	return nil
}

func (s *Server) rewind(ctx context.Context, report func(string, uint64, uint64)) error {
	if s.Running() {
		return ErrRunning
	}
	if _, err := s.MajorVersion(ctx); err != nil {
		return err
	}
	if err := s.prepareDirs(); err != nil {
		return err
	}
	if err := s.removeLeftovers(ctx); err != nil {
		return err
	}
	d, err := s.Inspect(ctx)
	if err != nil {
		return err
	}
	if !d.Complete {
		return fmt.Errorf("%s: %w", d.Why, ErrDataIncomplete)
	}
	s.minimums = d.Minimums
	if err := s.withoutSettings(s.writeConf); err != nil { // errors in them must not spoil the data
		return err
	}
	report("asking the peer", 0, 0)
	peer, err := s.checkPeer(ctx, d)
	switch {
	case errors.Is(err, ErrForeign) || errors.Is(err, ErrOtherMajor) || errors.Is(err, ErrPrograms):
		return err
	case err != nil:
		return fmt.Errorf("%w: %w", ErrNoPeer, err)
	}
	if d.Timeline == peer.timeline { // a standby got all its WAL on that timeline from the peer
		s.log.Info("nothing to rewind: the data are on the peer's timeline", "timeline", d.Timeline)
		return nil
	}
	if err := s.writeConfig(s.toolPassfile(), s.renderPassfile()); err != nil { // with what the peer has accepted
		return err
	}
	var common record.LSN
	if !d.rewindable() {
		common = d.Checkpoint
		if err := s.keepDiverged(d, peer); err != nil { // before a recovery that may fail, and that removes old WAL
			return err
		}
		report("recovery", 0, 0)
		if err := s.atRisk(ctx, d.SystemID, func() error { return s.recoverAlone(ctx) }); err != nil {
			return err
		}
		systemID := d.SystemID
		if d, err = s.Inspect(ctx); err == nil && d.SystemID != systemID {
			err = fmt.Errorf("after its recovery: %s", d.Why)
		}
		if err != nil {
			return err
		}
	}
	return s.runRewind(ctx, d, peer, common, report)
}

// atRisk runs a program after which the data are unusable unless the whole rewind succeeds. If the
// program didn't even start, the data are unchanged.
func (s *Server) atRisk(ctx context.Context, systemID uint64, run func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	var before dataMarker
	if _, err := readMarker(s.dataMarkerPath(), &before); err != nil {
		return err
	}
	if err := s.markData(false, "rewind", systemID, false); err != nil {
		return err
	}
	err := run()
	if errors.Is(err, errNotBegun) {
		return errors.Join(err, s.writeMarker(s.dataMarkerPath(), before))
	}
	return err
}

// recoverAlone replays all WAL in a server without network and stops it cleanly, with a checkpoint
// on the current timeline. pg_rewind could do that too, but not while standby.signal exists, and in
// version 14 not with kineshim's configuration.
func (s *Server) recoverAlone(ctx context.Context) error {
	if err := removeDurably(filepath.Join(s.cfg.DataDir, "standby.signal")); err != nil {
		return err
	}
	if err := s.clearUpstream(); err != nil {
		return err
	}
	// With names of synchronous standbys a commit would wait for ever; nothing commits here.
	cmd := s.command(syscall.SIGKILL, "postgres", "--single", "-D", s.cfg.DataDir,
		"-c", "config_file="+s.confPath(), "-c", "synchronous_standby_names=", "-c", language+"=C", "template1")
	return s.tool(ctx, cmd, nil)
}

// checkPeer makes sure that the peer is a copy of the same database, and waits until the peer's
// pg_control has its current timeline. Before version 16, pg_rewind relies on pg_control, which has
// the old timeline until the first checkpoint after a promotion, and would find nothing to do.
func (s *Server) checkPeer(ctx context.Context, d DataState) (peerState, error) {
	stream, err := s.peerStream(ctx)
	if err != nil {
		return peerState{}, err
	}
	defer CloseSession(stream)
	if err := s.fitPeer(ctx, stream); err != nil {
		return peerState{}, err
	}
	peer, err := askPeer(ctx, stream)
	if err != nil {
		return peer, err
	}
	if peer.systemID != d.SystemID {
		return peer, fmt.Errorf("%w: %d there, %d here", ErrForeign, peer.systemID, d.SystemID)
	}
	conn, err := s.connectPeer(ctx, "postgres",
		pgwire.SessionSettings(map[string]string{"application_name": "kineshim_check", "search_path": "pg_catalog"}))
	if err != nil {
		return peer, err
	}
	defer CloseSession(conn)
	return peer, awaitPeerCheckpoint(ctx, conn)
}

func awaitPeerCheckpoint(ctx context.Context, conn *pgconn.PgConn) error {
	ctx, cancel := context.WithTimeout(ctx, peerCheckpointWithin)
	defer cancel()
	what := func() string { return "the peer has not finished a checkpoint since its promotion" }
	return poll(ctx, pollPeerCheckpoint, what, func() (bool, error) {
		now, err := currentTimeline(ctx, conn)
		if err != nil {
			return false, err
		}
		var control uint32
		_, err = queryJSON(ctx, conn, `SELECT to_json(timeline_id) FROM pg_control_checkpoint()`, &control)
		return control == now, err
	})
}

// rewindPlan is what pg_rewind has announced to do.
type rewindPlan struct {
	// common is the checkpoint to which it goes back; 0: it finds nothing to do.
	common record.LSN
}

var commonCheckpoint = regexp.MustCompile(`last common checkpoint at ([0-9A-F]+/[0-9A-F]+) on timeline`)

// read takes a line of its output.
func (p *rewindPlan) read(line string) {
	if m := commonCheckpoint.FindStringSubmatch(line); m != nil {
		p.common, _ = record.ParseLSN(m[1]) // 0, which is refused, if it can't be read
	}
}

// goesBackTo refuses a plan that would keep WAL which this server wrote by itself in a recovery
// that began after the checkpoint. If the server's own WAL had ended before the peer's history left
// it, pg_rewind mistakes that WAL for the peer's.
func (p rewindPlan) goesBackTo(checkpoint record.LSN) error {
	if p.common == 0 || p.common > checkpoint {
		return fmt.Errorf("pg_rewind would keep WAL that only this server has (it goes back to %s, not to %s): a clone is needed", p.common, checkpoint)
	}
	return nil
}

// runRewind runs pg_rewind twice. The first is a dry run, so that errors appear before anything has
// been touched. common, unless it is 0, is the checkpoint to which it must go back at least.
func (s *Server) runRewind(ctx context.Context, d DataState, peer peerState, common record.LSN, report func(string, uint64, uint64)) error {
	// With less memory, the list of files needs a temporary one, which temp_file_limit can forbid.
	source := s.peerConninfo("kineshim_rewind", s.peerAddress(ctx)) + " dbname=postgres options='-c work_mem=4MB'"
	args := []string{"-D", s.cfg.DataDir, "--no-ensure-shutdown", "--progress", "--source-server=" + source}
	var plan rewindPlan
	onLine := func(step string) func(string) {
		return func(line string) {
			plan.read(line)
			if done, total, ok := parseKilobytes(line); ok {
				report(step, done, total)
			}
		}
	}
	report("dry run", 0, 0)
	if err := s.tool(ctx, s.command(syscall.SIGKILL, "pg_rewind", append(args, "--dry-run")...), onLine("dry run")); err != nil {
		return err
	}
	if common != 0 { // the diverged WAL was kept before the recovery
		if err := plan.goesBackTo(common); err != nil {
			return err
		}
	} else if err := s.keepDiverged(d, peer); err != nil {
		return err
	}
	s.log.Info("rewinding", "to", s.cfg.Peer.Host, "timeline", d.Timeline)
	report("rewinding", 0, 0)
	err := s.atRisk(ctx, d.SystemID, func() error {
		return s.tool(ctx, s.command(syscall.SIGKILL, "pg_rewind", args...), onLine("rewinding"))
	})
	if err != nil {
		return err
	}
	if err := removeDurably(s.promotionMarkerPath()); err != nil {
		return err
	}
	// Its configuration may have been copied from the peer.
	if err := s.emptyAutoConf(); err != nil {
		return err
	}
	if err := os.RemoveAll(s.cfg.DataDir + newSuffix); err != nil {
		return err
	}
	return s.markData(true, "rewind", d.SystemID, true)
}
