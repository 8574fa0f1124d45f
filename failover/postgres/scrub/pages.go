package scrub

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"kineshim/failover/postgres"
	"kineshim/failover/postgres/pgsession"
	"kineshim/internal/damage"
	"kineshim/internal/record"
)

// checkPages finds invalid pages on the disk, including those that shared_buffers hides from SQL.
func (r *run) checkPages(ctx context.Context, control *session) {
	// A power cut may tear pages. Recovery restores them in memory only, and a standby can't write
	// them before its primary's next checkpoint.
	mayBeTorn := r.began.Standby && r.began.Redo < record.LSN(r.child.RecoveredTo.Load())
	note := func(file string, err error) {
		if found := damage.In(err); found.Scope != damage.None && mayBeTorn {
			err = fmt.Errorf("can't tell damage from a torn write before the next restartpoint: %s", found.What)
		}
		r.note(r.scopeOf(file), "file "+file, err)
	}
	invalid, err := r.invalidFiles(ctx)
	r.note(damage.Files, "verify checksums", err)
	for _, file := range slices.Sorted(maps.Keys(invalid)) {
		note(file, damage.Finding{Scope: damage.Files, What: invalid[file]})
	}
	if err != nil { // there may have been no checkpoint
		return
	}
	for file, pages := range r.blank {
		if !r.over(ctx) {
			note(file, damage.Confirm(ctx, damage.Files, func() error { return r.checkBlank(file, pages) }))
		}
	}
	for file, page := range r.newest {
		if !r.over(ctx) {
			note(file, damage.Confirm(ctx, damage.Files, func() error { return r.checkLSN(ctx, control, file, page) }))
		}
	}
}

// checkBlank finds a page that only begins with zeros. A base backup skips it as a new page.
func (r *run) checkBlank(file string, pages []int64) error {
	for _, page := range pages {
		b, err := r.readPage(file, page)
		if err != nil {
			return err
		}
		if b != nil && isZero(b[:sectorBytes]) && !isZero(b) {
			return damage.Mismatch("page %d begins with zeros", page)
		}
	}
	return nil
}

// walEndQuery returns a position that no page can exceed.
const walEndQuery = `SELECT to_json(CASE WHEN pg_is_in_recovery()
	THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) ELSE pg_current_wal_insert_lsn() END)`

// checkLSN finds a page whose LSN is beyond the end of WAL, as that of random bytes is. A base backup
// skips it as a page that has just been written.
func (r *run) checkLSN(ctx context.Context, control *session, file string, page int64) error {
	first, _, _ := strings.Cut(file, ".")
	if _, err := os.Stat(filepath.Join(r.cfg.DataDir, first+"_init")); err == nil {
		return nil // an unlogged index counts its own LSNs
	}
	b, err := r.readPage(file, page)
	if b == nil {
		return err
	}
	var end record.LSN
	if err := control.query(ctx, walEndQuery, &end); err != nil || pageLSN(b) <= end {
		return err
	}
	return damage.Mismatch("page %d has LSN %s, but the WAL ends at %s", page, pageLSN(b), end)
}

// invalidFiles returns PostgreSQL's complaints about the files that fail in two base backups.
func (r *run) invalidFiles(ctx context.Context) (map[string]string, error) {
	var suspects map[string]string
	err := damage.Confirm(ctx, damage.Files, func() error {
		failed, err := r.baseBackup(ctx)
		if suspects != nil {
			maps.DeleteFunc(failed, func(file, _ string) bool { return suspects[file] == "" })
		}
		if suspects = failed; len(failed) > 0 {
			return damage.ErrMismatch
		}
		return err
	})
	if damage.In(err).Scope != damage.None && len(suspects) > 0 {
		return suspects, nil
	}
	return nil, err
}

// silenceTimeout limits the wait for a base backup's next message. The first follows a checkpoint.
const silenceTimeout = 10 * time.Minute

// failedFile matches the messages of a base backup that name a damaged file.
var failedFile = regexp.MustCompile(`^(?:checksum verification failed in|could not read) file "([^"]+)"`)

// baseBackup has PostgreSQL send all files, which verifies their checksums, and discards them. The
// pauses slow the server down too. It returns the first complaint about each file.
//
// pg_basebackup would do the same, but hides the SQLSTATE, and can't stream tablespaces.
func (r *run) baseBackup(ctx context.Context) (map[string]string, error) {
	conn, err := r.dialer.ConnectAs(ctx, false, postgres.Superuser, "", map[string]string{
		"application_name": applicationName, "replication": "true", "lc_messages": "C", "client_min_messages": "warning",
	})
	if err != nil {
		return nil, err
	}
	defer pgsession.CloseSession(conn)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(silenceTimeout, cancel)
	defer silence.Stop()
	conn.Frontend().SendQuery(&pgproto3.Query{String: baseBackupCommand(conn)})
	if err := conn.Frontend().Flush(); err != nil {
		return nil, err
	}
	failed := map[string]string{}
	complain := func(message string) {
		if m := failedFile.FindStringSubmatch(message); m != nil && failed[path.Clean(m[1])] == "" {
			failed[path.Clean(m[1])] = message
		}
	}
	t := &throttle{run: r, step: "verifying checksums"}
	for {
		msg, err := conn.ReceiveMessage(ctx)
		if err != nil {
			return failed, err
		}
		silence.Reset(silenceTimeout)
		switch msg := msg.(type) {
		case *pgproto3.CopyOutResponse:
			t.began = time.Now()
		case *pgproto3.CopyData:
			if err := t.add(ctx, len(msg.Data)); err != nil {
				return failed, err
			}
		case *pgproto3.NoticeResponse:
			complain(msg.Message)
		case *pgproto3.ErrorResponse:
			if damage.IsSymptom(pgconn.ErrorResponseToPgError(msg)) {
				complain(msg.Message)
			}
			if len(failed) > 0 && msg.Code == dataCorrupted { // it only sums up the warnings
				return failed, nil
			}
			// Not a symptom by itself: an overlong file name is an internal error too.
			return failed, fmt.Errorf("base backup: %s (SQLSTATE %s)", msg.Message, msg.Code)
		case *pgproto3.ReadyForQuery:
			return failed, nil
		}
	}
}

const dataCorrupted = "XX001"

// baseBackupCommand asks for an immediate checkpoint, because a spread one takes minutes.
func baseBackupCommand(conn *pgconn.PgConn) string {
	if strings.HasPrefix(conn.ParameterStatus("server_version"), "14") {
		return `BASE_BACKUP LABEL 'kineshim scrub' FAST NOWAIT`
	}
	return `BASE_BACKUP (LABEL 'kineshim scrub', CHECKPOINT 'fast', WAIT false)`
}
