package scrub

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/postgres/commitlog"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/tablefiles"
)

// server is PostgreSQL's state, with its last completed checkpoint or restartpoint.
type server struct {
	Major        int
	Checksums    bool
	SegmentBytes uint64
	Standby      bool
	Timeline     uint32
	Redo         record.LSN
	// OldestXID is the oldest transaction that may have been running at Redo.
	OldestXID uint32
	// MayOmitPrepared is true if OldestXID may not apply to prepared transactions, which outlive a
	// shutdown.
	MayOmitPrepared bool
	// FrozenXID is the oldest transaction that a row may depend on. The commit log may lack earlier
	// ones.
	FrozenXID uint32

	readAt time.Time
}

// serverQuery returns a server. It allows for a shutdown checkpoint, which records no active
// transaction.
const serverQuery = `SELECT json_build_object('major', current_setting('server_version_num')::int / 10000,
	'checksums', current_setting('data_checksums') = 'on',
	'segmentBytes', pg_size_bytes(current_setting('wal_segment_size')),
	'standby', pg_is_in_recovery(), 'timeline', timeline_id, 'redo', redo_lsn,
	'mayOmitPrepared', oldest_active_xid = '0' AND current_setting('max_prepared_transactions') <> '0',
	'frozenXID', (SELECT datfrozenxid::text::int8 FROM pg_database WHERE datconnlimit <> -2
		ORDER BY age(datfrozenxid) DESC LIMIT 1),
	'oldestXID', coalesce(nullif(oldest_active_xid::text, '0'), split_part(next_xid, ':', 2))::int8)
	FROM pg_control_checkpoint()`

const (
	// walEndQuery returns a position that no page can exceed.
	walEndQuery = `SELECT to_json(CASE WHEN pg_is_in_recovery()
		THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) ELSE pg_current_wal_insert_lsn() END)`
	// walWrittenQuery returns a position that the files in pg_wal have reached.
	walWrittenQuery = `SELECT to_json(CASE WHEN pg_is_in_recovery()
		THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END)`
)

// checkpointTimeout allows for writing all of shared_buffers to a slow disk.
const checkpointTimeout = 10 * time.Minute

func (r *run) newChecker(ctx context.Context) *tablefiles.Checker {
	return &tablefiles.Checker{
		DataDir: r.cfg.DataDir,
		Pause:   func(bytes int) error { return r.advance(ctx, bytes) },
		WALEnd: func() (end record.LSN, err error) {
			err = r.control.query(ctx, walEndQuery, &end)
			return end, err
		},
	}
}

// begin lists the databases, reads the server's state, and requests a checkpoint.
func (r *run) begin(ctx context.Context) error {
	err := damage.Confirm(ctx, damage.Files, func() (err error) {
		r.databases, err = r.listDatabases(ctx)
		if err != nil {
			return err
		}
		return r.refresh(ctx)
	})
	r.note(damage.Finding{Scope: damage.Files, What: "pg_control and pg_database", Evidence: byServer}, err)
	if damage.In(err).Scope != damage.None {
		return errors.New("the databases can't be listed")
	}
	if err != nil {
		return err
	}

	// Damage may be why a checkpoint fails, so the scrub continues.
	if err := r.checkpoint(ctx); err != nil {
		r.unverified(damage.Files, err)
	}
	return nil
}

// refresh learns of a later checkpoint, with which more pages can be compared.
func (r *run) refresh(ctx context.Context) error {
	previous := r.server
	err := r.control.query(ctx, serverQuery, &r.server)
	r.server.readAt = time.Now()

	// A standby advances next_xid with each checkpoint that it replays, without flushing anything.
	if r.server.Redo == previous.Redo {
		r.server.OldestXID = previous.OldestXID
	}

	r.files.Redo, r.files.OldestXID = r.server.Redo, r.server.OldestXID
	r.files.NoChecksums = !r.server.Checksums
	r.files.Logged = commitlog.Range{First: r.server.FrozenXID, End: r.server.OldestXID}
	if r.server.MayOmitPrepared {
		r.files.Logged = commitlog.Range{}
	}
	return err
}

// checkpoint brings the files up to date. A standby gets only as far as its primary's last
// checkpoint.
func (r *run) checkpoint(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()

	conn, err := r.process.ConnectToInspect(ctx, "postgres")
	if err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	defer pgsession.CloseSession(conn)

	if err := pgsession.Execute(ctx, conn, "CHECKPOINT"); err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}

	r.rested = time.Now() // the wait must not lengthen the next pause
	return r.refresh(ctx)
}
