// Package pgconf validates the operator's settings and writes PostgreSQL's configuration files,
// password files and certificates.
package pgconf

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/statedir"
)

// Writer writes PostgreSQL's configuration files.
type Writer struct {
	cfg    *postgres.Config
	log    *slog.Logger
	dir    *statedir.Dir
	runner *pgexec.Runner
	dialer *pgsession.Dialer

	// upstream is nil before SetUpstream.
	upstream atomic.Pointer[upstream]
	// ignoreSettings is atomic because the WAL limit is adjusted without the operation lock.
	ignoreSettings atomic.Bool
	// keepAutoConf is set during WithoutSystemIndexes.
	keepAutoConf atomic.Bool
	// reconfigured replaces the values in cfg, unless it is nil.
	reconfigured atomic.Pointer[operatorConfig]
	// broken has the settings that are left out, by name; nil: none is.
	broken atomic.Pointer[map[string]brokenSetting]
	// leftOut has the names of the extensions' libraries that can't be loaded.
	leftOut sync.Map
	// lz4BinDir has programs that can compress WAL with lz4; nil: none is known.
	lz4BinDir atomic.Pointer[string]
	// minimums are those of the data that was last started. The operation lock guards them.
	minimums postgres.Minimums
	// started is nil before the first start.
	started atomic.Pointer[startupSettings]

	written writtenFiles
}

// New returns a Writer that uses the given parts.
func New(cfg *postgres.Config, dir *statedir.Dir, runner *pgexec.Runner, dialer *pgsession.Dialer) *Writer {
	return &Writer{cfg: cfg, log: cfg.Log, dir: dir, runner: runner, dialer: dialer}
}

func (w *Writer) ConfPath() string { return w.dir.Path("postgresql.conf") }

func (w *Writer) HBAPath() string { return w.dir.Path("pg_hba.conf") }

func (w *Writer) identPath() string { return w.dir.Path("pg_ident.conf") }

func (w *Writer) autoConfPath() string { return filepath.Join(w.cfg.DataDir, "postgresql.auto.conf") }

// LockedSettings are given on the postmaster's command line, which overrides every file, including
// that of ALTER SYSTEM.
func (w *Writer) LockedSettings() [][2]string {
	return [][2]string{
		{"config_file", w.ConfPath()},
		{"hba_file", w.HBAPath()},
		{"ident_file", w.identPath()},
		{"listen_addresses", ""},
		{"ssl", "off"},
		{"port", fmt.Sprint(w.cfg.Port)},
		{"unix_socket_directories", w.cfg.SocketDir},
		{"unix_socket_permissions", "0700"},
		{"synchronous_standby_names", postgres.SynchronousStandbyNames},
		{"synchronous_commit", "on"},
		{"fsync", "on"},
		{"full_page_writes", "on"},
		{"recovery_min_apply_delay", "0"},
		// A crash recovery inside the postmaster would stop at damaged WAL, and continue on the same
		// timeline without a comparison with the standby.
		{"restart_after_crash", "off"},
	}
}

// ownSettings are the other settings that kineshim decides.
func (w *Writer) ownSettings() [][2]string {
	return [][2]string{
		{"cluster_name", "kineshim"},
		{"wal_level", "logical"},
		{"wal_log_hints", "on"},
		{"hot_standby", "on"},
		{"hot_standby_feedback", "off"},
		{"max_wal_senders", "10"},
		{"max_replication_slots", fmt.Sprint(w.needed().MaxWALSenders)},
		{"max_slot_wal_keep_size", w.cfg.SlotKeep},
		{"wal_sender_timeout", "10s"},
		{"wal_receiver_timeout", "10s"},
		{"wal_receiver_status_interval", "1s"},
		{"wal_retrieve_retry_interval", "500ms"},
		{"recovery_target_timeline", "latest"},
		// A promotion replays all WAL first, and a query on the standby must not delay that.
		{"max_standby_streaming_delay", "250ms"},
		{"max_standby_archive_delay", "250ms"},
		{"archive_mode", "off"},
		{"superuser_reserved_connections", "10"},
		// A client that hasn't authenticated yet occupies a connection slot.
		{"authentication_timeout", "15s"},
		{"password_encryption", "scram-sha-256"},
		{"update_process_title", "on"},
		{"track_activities", "on"},
		{"logging_collector", "off"},
		{"log_destination", "stderr"},
	}
}

// defaultSettings may be changed by the operator.
var defaultSettings = [][2]string{
	{"max_connections", fmt.Sprint(postgres.DefaultMaxConnections)},
	{"wal_keep_size", "64MB"},
	{"jit", "off"},
	// The hourly deletion of compacted rows is a burst of WAL. Without spare files, commits would wait
	// while new ones are filled with zeros.
	{"min_wal_size", "384MB"},
	// The kernel then merges the writes of a page that changes several times in a row.
	{"bgwriter_flush_after", "0"},
	// Each page that autovacuum changes may go into the WAL, ahead of clients' commits. At the cost of a
	// whole vacuum_cost_limit, it is followed by a delay. That allows 8 MB/s in kine's table, whose delay
	// is 1 ms, and 4 MB/s in all others together, for a link of 100 Mbit/s.
	{"vacuum_cost_page_dirty", "200"},
	{"timezone", "UTC"},
	{"log_timezone", "UTC"},
	{LanguageSetting, "C"},
	{"log_line_prefix", "%m [%p] %q%u@%d %a "},
	{"log_checkpoints", "on"},
}

// preloaded are PostgreSQL's own modules that new sessions and walreceivers need: plpgsql is needed
// for the trigger on kine's table, and so for every write. Unless the postmaster has loaded them,
// each session reads them from the disk. After an upgrade of the packages, those files are newer
// than the running server and may call functions that it lacks.
const preloaded = "plpgsql, libpqwalreceiver"

// defaultReplicationOrigins is PostgreSQL's max_active_replication_origins.
const defaultReplicationOrigins = 10

// emptyItems matches commas with nothing between them.
var emptyItems = regexp.MustCompile(`,[\s,]*,`)

// LanguageSetting is the setting that translates PostgreSQL's messages. The operator's value takes
// effect only after a start, because only the log shows why a start failed: whether the data is
// corrupt and must be cloned, or memory is short.
const LanguageSetting = "lc_messages"

// renderConf returns postgresql.conf for a server that starts, or for one that has started.
func (w *Writer) renderConf(started bool) []byte {
	var b strings.Builder
	b.WriteString(
		"# Written by kineshim at every start; changes are lost. Use postgres.settings in kineshim's configuration.\n")
	put := func(name, value string) { fmt.Fprintf(&b, "%s = %s\n", name, confQuote(value)) }
	for _, kv := range slices.Concat(defaultSettings, w.machineSettings()) {
		put(kv[0], kv[1])
	}
	// A major upgrade needs one for each database. Before 18, max_replication_slots was the limit.
	if n := postgres.ReplicatedDatabases(w.Applications()); n > defaultReplicationOrigins && w.runner.Major() >= 18 {
		put("max_active_replication_origins", fmt.Sprint(n))
	}
	configured, effective := w.operator().settings, w.settings()
	for _, name := range slices.Sorted(maps.Keys(configured)) {
		if _, ok := effective[name]; !ok || !started && name == LanguageSetting {
			b.WriteString(notInEffect)
		}
		put(name, configured[name])
	}
	put("shared_preload_libraries", w.libraries())
	for _, kv := range w.ownSettings() {
		put(kv[0], kv[1])
	}
	for _, kv := range w.LockedSettings()[3:] {
		put(kv[0], kv[1])
	}
	for _, r := range w.needed().Raise(w.settings()) {
		put(r.Name, fmt.Sprint(r.To))
	}
	fmt.Fprintf(&b, "include_if_exists %s\n", confQuote(w.WALLimitPath()))
	fmt.Fprintf(&b, "include %s\n", confQuote(w.upstreamPath()))
	return []byte(b.String())
}

// libraries returns shared_preload_libraries.
func (w *Writer) libraries() string {
	libraries := preloaded
	// With an empty item in the list, PostgreSQL would load none of them.
	if more := strings.Trim(emptyItems.ReplaceAllString(w.settings()["shared_preload_libraries"], ","),
		", \t"); more != "" {
		libraries += ", " + more
	}
	return strings.Join(append([]string{libraries}, w.extensionLibraries()...), ", ")
}

const superuserHBA = "local all " + postgres.Superuser + " scram-sha-256"

func (w *Writer) renderHBA() []byte {
	lines := []string{
		"# Written by kineshim at every start; changes are lost. Connections without a matching line are refused.",
		superuserHBA,
		"local replication " + postgres.Superuser + "," + postgres.ReplicationRole + " scram-sha-256",
		"local " + postgres.Database + ",postgres " + postgres.KineRole + " scram-sha-256",
		"local postgres " + postgres.ReplicationRole + " scram-sha-256",
		"local " + postgres.Staging + " " + postgres.Staging + " scram-sha-256",
	}
	if w.cfg.AdmitAllRoles {
		lines = append(lines, "local all all scram-sha-256")
	}
	return []byte(strings.Join(append(lines, w.applicationHBA()...), "\n") + "\n")
}

// WriteAll writes all files that the postmaster reads, except upstream.conf.
func (w *Writer) WriteAll() error {
	w.started.Store(w.startupSettings(w.minimums))
	files := []struct {
		path    string
		content []byte
	}{
		{w.ConfPath(), w.renderConf(false)},
		{w.HBAPath(), w.renderHBA()},
		{w.identPath(), []byte("# kineshim uses no user name maps\n")},
	}
	for _, f := range files {
		if err := w.write(f.path, f.content); err != nil {
			return err
		}
	}
	if err := w.dir.WriteFile(w.dir.ToolPassfile(), w.RenderPassfile()); err != nil {
		return err
	}
	if err := errors.Join(w.WriteTLS(), w.removeBadWALLimit()); err != nil {
		return err
	}
	return w.EmptyAutoConf()
}

// ApplyLanguage applies lc_messages after startup.
func (w *Writer) ApplyLanguage(ctx context.Context, conn *pgconn.PgConn) error {
	if _, ok := w.settings()[LanguageSetting]; !ok {
		return nil
	}
	if err := w.write(w.ConfPath(), w.renderConf(true)); err != nil {
		return err
	}
	return w.Reload(ctx, conn)
}

// EmptyAutoConf undoes ALTER SYSTEM, and whatever a clone or a rewind has copied. PostgreSQL reads
// this file last.
func (w *Writer) EmptyAutoConf() error {
	const content = "# Emptied by kineshim. Use postgres.settings in kineshim's configuration instead of ALTER SYSTEM.\n"
	return w.dir.WriteFile(w.autoConfPath(), []byte(content))
}

// Reload makes the server read its configuration again, after undoing ALTER SYSTEM and any damage.
func (w *Writer) Reload(ctx context.Context, conn *pgconn.PgConn) error {
	err := w.restore()
	if !w.keepAutoConf.Load() {
		err = errors.Join(err, w.EmptyAutoConf())
	}
	if err != nil {
		return err
	}
	return pgsession.Execute(ctx, conn, `SELECT pg_reload_conf()`)
}

// WithoutSettings ignores Config.Settings while it calls f. The caller holds the operation lock.
func (w *Writer) WithoutSettings(f func() error) error {
	w.ignoreSettings.Store(true)
	defer w.ignoreSettings.Store(false)
	return f()
}

// settings returns the operator's settings, unless they are broken or being ignored.
func (w *Writer) settings() map[string]string {
	if w.ignoreSettings.Load() {
		return nil
	}
	usable := maps.Clone(w.operator().settings)
	maps.DeleteFunc(usable, func(name, value string) bool { return w.whyBroken(name, value) != "" })
	return usable
}

// applicationHBA admits each application to its own database only. The names are quoted because
// pg_hba.conf ignores keywords in quotes.
func (w *Writer) applicationHBA() []string {
	var lines []string
	for _, a := range w.operator().applications {
		for _, database := range append([]string{a.Database}, a.Copies...) {
			lines = append(lines, fmt.Sprintf(`local "%s" "%s" scram-sha-256`, database, a.User))
		}
	}
	return lines
}
