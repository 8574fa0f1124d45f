// Package pgmonitor queries a running PostgreSQL for its replication state, health and statistics.
package pgmonitor

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/datadir"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/statedir"
	"kineshim/postgres/timelines"
)

// observeTimeout limits one Observe, regardless of the caller's context, so that a frozen server
// can't block the next one.
const observeTimeout = 3 * time.Second

// Monitor queries the running server. It keeps one session for Observe, and the state that carries
// over from one observation to the next. It is safe for concurrent use.
type Monitor struct {
	cfg       *postgres.Config
	log       *slog.Logger
	dir       *statedir.Dir
	dialer    *pgsession.Dialer
	conf      *pgconf.Writer
	process   *postmaster.Supervisor
	inspector *datadir.Inspector

	// busy serializes the use of conn and replies.
	busy    sync.Mutex
	conn    *pgconn.PgConn
	replies map[int]reply
	// pause describes the current pause of replay.
	pause replayPause

	// mu guards latest, the highest timeline seen since the start.
	mu     sync.Mutex
	latest uint32
}

// New returns a Monitor that uses the given parts.
func New(
	cfg *postgres.Config, dir *statedir.Dir, dialer *pgsession.Dialer, conf *pgconf.Writer,
	process *postmaster.Supervisor, inspector *datadir.Inspector,
) *Monitor {
	return &Monitor{
		cfg: cfg, log: cfg.Log, dir: dir, dialer: dialer, conf: conf, process: process, inspector: inspector,
	}
}

// reply is a replication client's latest reply, and when it was first seen here.
type reply struct {
	clientTime string
	seen       time.Time
}

// Reset discards the state of the previous postmaster.
func (m *Monitor) Reset(timeline uint32) {
	m.Disconnect()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.latest = timeline
}

// NoteTimeline remembers a timeline and returns the highest seen.
func (m *Monitor) NoteTimeline(t uint32) uint32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.latest = max(m.latest, t)
	return m.latest
}

// Disconnect closes the session; the next Observe opens another.
func (m *Monitor) Disconnect() {
	m.busy.Lock()
	defer m.busy.Unlock()
	m.drop()
	m.replies, m.pause = nil, replayPause{}
}

// drop closes the session for a caller that holds busy.
func (m *Monitor) drop() {
	if m.conn != nil {
		pgsession.CloseSession(m.conn)
		m.conn = nil
	}
}

// observation is the query's result.
type observation struct {
	InRecovery           bool
	WalFile              string
	ControlTimeline      uint32
	Flush, Insert        record.LSN
	Receive, Replay      record.LSN
	Newest               float64
	Paused               bool
	SyncNames, SyncLevel string
	SlotLost             bool
	Receiver             *struct {
		PID      int
		Status   string
		Timeline uint32
	}
	Clients []struct {
		PID                       int
		App, State, Sync, Replied string
		Flush                     record.LSN
	}
}

// observeQuery reads only shared memory and pg_control, a small cached file. The functions for a
// primary fail on a standby, hence the CASEs.
//
// Arguments are evaluated in order, and a subquery when its value is first needed. The primary's own
// positions come last, so a standby appears to be ahead only if it is.
const observeQuery = `SELECT json_build_object(
	'inRecovery', r.is,
	'walFile', CASE WHEN r.is THEN '' ELSE pg_walfile_name(pg_current_wal_lsn()) END,
	'controlTimeline', greatest(c.timeline_id, v.min_recovery_end_timeline),
	'receive', CASE WHEN r.is THEN coalesce(pg_last_wal_receive_lsn(), '0/0') ELSE '0/0' END,
	'replay', CASE WHEN r.is THEN coalesce(pg_last_wal_replay_lsn(), '0/0') ELSE '0/0' END,
	'newest', CASE WHEN r.is THEN coalesce(extract(epoch FROM pg_last_xact_replay_timestamp()), 0) ELSE 0 END,
	'paused', CASE WHEN r.is THEN pg_get_wal_replay_pause_state() = 'paused' ELSE false END,
	'syncNames', current_setting('synchronous_standby_names'),
	'syncLevel', current_setting('synchronous_commit'),
	'slotLost', CASE WHEN r.is THEN false ELSE EXISTS (SELECT FROM pg_get_replication_slots()
		WHERE slot_name = '` + postgres.StandbyName + `' AND NOT active AND ` + SlotLostCondition + `) END,
	'receiver', (SELECT json_build_object('pid', a.pid, 'status', coalesce(w.status, ''),
		'timeline', coalesce(w.received_tli, 0))
		FROM pg_stat_activity a LEFT JOIN pg_stat_wal_receiver w ON w.pid = a.pid WHERE a.backend_type = 'walreceiver'),
	'clients', (SELECT coalesce(json_agg(json_build_object('pid', pid, 'app', application_name,
		'state', coalesce(state, ''),
		'sync', coalesce(sync_state, ''), 'flush', coalesce(flush_lsn, '0/0'),
			'replied', coalesce(reply_time::text, ''))), '[]')
		FROM pg_stat_replication),
	'flush', CASE WHEN r.is THEN '0/0' ELSE pg_current_wal_flush_lsn() END,
	'insert', CASE WHEN r.is THEN '0/0' ELSE pg_current_wal_insert_lsn() END)
	FROM (SELECT pg_is_in_recovery() AS is) r, pg_control_checkpoint() c, pg_control_recovery() v`

// observeName is the query's name in the session.
const observeName = "observe"

// Observe queries the server's state, with one cheap query in a session that is kept. It returns
// ErrNotRunning if there is no server.
func (m *Monitor) Observe(ctx context.Context) (postgres.Observation, error) {
	ctx, cancel := context.WithTimeout(ctx, observeTimeout)
	defer cancel()
	m.busy.Lock()
	defer m.busy.Unlock()
	o, err := m.observe(ctx)
	for attempt := 1; pgsession.RetryConflict(ctx, m.conn, err, attempt); attempt++ {
		m.drop() // the query may not have been prepared
		o, err = m.observe(ctx)
	}
	if err != nil {
		m.drop()
		return postgres.Observation{}, fmt.Errorf("observe: %w", err)
	}
	o.PeerChanged = o.InRecovery && o.WalReceiver.Status != "streaming" && m.conf.PeerChanged()
	return o, nil
}

// observe is Observe for a caller that holds busy.
func (m *Monitor) observe(ctx context.Context) (postgres.Observation, error) {
	if m.conn == nil || m.conn.IsClosed() {
		conn, err := m.process.Connect(ctx, "postgres", "on")
		if err != nil {
			return postgres.Observation{}, err
		}
		m.conn = conn
		// Planning it takes many times longer than running it.
		if _, err := conn.Prepare(ctx, observeName, observeQuery, nil); err != nil {
			return postgres.Observation{}, err
		}
	}
	var a observation
	r := m.conn.ExecPrepared(ctx, observeName, nil, nil, nil).Read()
	if r.Err != nil {
		return postgres.Observation{}, r.Err
	}
	if _, err := pgsession.ScanJSON(r.Rows, &a); err != nil {
		return postgres.Observation{}, err
	}
	o := postgres.Observation{
		InRecovery: a.InRecovery,
		FlushLSN:   a.Flush, InsertLSN: a.Insert,
		ReceiveLSN: a.Receive, ReplayLSN: a.Replay,
		SyncNames: a.SyncNames, SynchronousCommit: a.SyncLevel, SlotLost: a.SlotLost,
	}
	if a.Newest > 0 {
		o.NewestCommit = time.UnixMicro(int64(a.Newest * 1e6))
	}
	if o.ReplayPaused = a.Paused; a.Paused {
		o.SettingTooSmall = m.settingTooSmall(ctx)
	} else {
		m.pause = replayPause{}
	}
	seen := a.ControlTimeline
	if a.Receiver != nil {
		o.WalReceiver = postgres.WalReceiver(*a.Receiver)
		seen = max(seen, a.Receiver.Timeline)
	}
	if !a.InRecovery {
		t, err := timelines.TimelineOfFile(a.WalFile)
		if err != nil {
			return postgres.Observation{}, err
		}
		seen = max(seen, t)
	}
	o.Timeline = m.NoteTimeline(seen)
	o.Standbys = m.standbys(a, time.Now())
	return o, nil
}

// standbys determines the age of each client's latest reply, and forgets disconnected clients.
func (m *Monitor) standbys(a observation, now time.Time) []postgres.Standby {
	replies := make(map[int]reply, len(a.Clients))
	var list []postgres.Standby
	for _, c := range a.Clients {
		r, known := m.replies[c.PID]
		if !known || r.clientTime != c.Replied {
			r = reply{c.Replied, now}
		}
		replies[c.PID] = r
		list = append(
			list,
			postgres.Standby{
				PID: c.PID, AppName: c.App, State: c.State, SyncState: c.Sync, FlushLSN: c.Flush, ReplyAge: now.Sub(r.seen),
			},
		)
	}
	m.replies = replies
	return list
}

// SlotLostCondition is true for a slot that keeps no WAL anymore, in pg_replication_slots and in
// the function behind it.
const SlotLostCondition = `(wal_status IS NOT DISTINCT FROM 'lost' OR restart_lsn IS NULL)`
