package postgres

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

func (s *Server) confPath() string     { return s.statePath("postgresql.conf") }
func (s *Server) hbaPath() string      { return s.statePath("pg_hba.conf") }
func (s *Server) identPath() string    { return s.statePath("pg_ident.conf") }
func (s *Server) upstreamPath() string { return s.statePath("upstream.conf") }

// upstreamPassfile is used by the walreceiver only: without it the walreceiver can't connect,
// whatever its conninfo is.
func (s *Server) upstreamPassfile() string { return s.statePath("upstream.pgpass") }

// toolPassfile is used by pg_basebackup and pg_rewind.
func (s *Server) toolPassfile() string { return s.statePath("pgpass") }

// lockedSettings are given on the postmaster's command line, which overrides every file, including
// that of ALTER SYSTEM.
func (s *Server) lockedSettings() [][2]string {
	return [][2]string{
		{"config_file", s.confPath()},
		{"hba_file", s.hbaPath()},
		{"ident_file", s.identPath()},
		{"listen_addresses", ""},
		{"ssl", "off"},
		{"port", fmt.Sprint(s.cfg.Port)},
		{"unix_socket_directories", s.cfg.SocketDir},
		{"unix_socket_permissions", "0700"},
		{"synchronous_standby_names", SynchronousStandbyNames},
		{"synchronous_commit", "on"},
		{"fsync", "on"},
		{"full_page_writes", "on"},
		{"recovery_min_apply_delay", "0"},
		{"restart_after_crash", "on"},
	}
}

// ownSettings are the other settings that kineshim decides.
func (s *Server) ownSettings() [][2]string {
	return [][2]string{
		{"cluster_name", "kineshim"},
		{"wal_level", "logical"},
		{"wal_log_hints", "on"},
		{"hot_standby", "on"},
		{"hot_standby_feedback", "off"},
		{"max_wal_senders", "10"},
		{"max_replication_slots", "10"},
		{"max_slot_wal_keep_size", s.cfg.SlotKeep},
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
		// A client that hasn't authenticated yet takes up one of everybody's connections.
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
	{"max_connections", "200"},
	// As initdb would have written it; PostgreSQL 14's own default is 8 MB.
	{"shared_buffers", "128MB"},
	{"wal_keep_size", "64MB"},
	{"jit", "off"},
	{"timezone", "UTC"},
	{"log_timezone", "UTC"},
	{language, "C"},
	{"log_line_prefix", "%m [%p] %q%u@%d %a "},
	{"log_checkpoints", "on"},
}

// preloaded are PostgreSQL's own modules that new sessions and walreceivers need: plpgsql is needed
// for the trigger on kine's table, and so for every write. Unless the postmaster has loaded them,
// each session reads them from the disk. After an upgrade of the packages, those files are newer
// than the running server and may call functions that it lacks.
const preloaded = "plpgsql, libpqwalreceiver"

// emptyItems matches commas with nothing between them.
var emptyItems = regexp.MustCompile(`,[\s,]*,`)

// language is the setting that translates PostgreSQL's messages. The operator's value takes effect
// only after a start, because the log is all that tells why a start fails: whether the data are bad
// and must be cloned, or only memory is short.
const language = "lc_messages"

// renderConf returns postgresql.conf for a server that starts, or for one that has started.
func (s *Server) renderConf(started bool) []byte {
	var b strings.Builder
	b.WriteString("# Written by kineshim at every start; changes are lost. Use postgres.settings in kineshim's configuration.\n")
	put := func(name, value string) { fmt.Fprintf(&b, "%s = %s\n", name, confQuote(value)) }
	for _, kv := range defaultSettings {
		put(kv[0], kv[1])
	}
	for _, name := range slices.Sorted(maps.Keys(s.cfg.Settings)) {
		if started || name != language {
			put(name, s.cfg.Settings[name])
		}
	}
	libraries := preloaded
	// With an empty item in the list, PostgreSQL would load none of them.
	if more := strings.Trim(emptyItems.ReplaceAllString(s.cfg.Settings["shared_preload_libraries"], ","), ", \t"); more != "" {
		libraries += ", " + more
	}
	put("shared_preload_libraries", libraries)
	for _, kv := range s.ownSettings() {
		put(kv[0], kv[1])
	}
	for _, kv := range s.lockedSettings()[3:] {
		put(kv[0], kv[1])
	}
	for _, r := range s.minimums.raise(s.cfg.Settings) {
		put(r.Name, fmt.Sprint(r.To))
	}
	fmt.Fprintf(&b, "include_if_exists %s\n", confQuote(s.walLimitPath()))
	fmt.Fprintf(&b, "include %s\n", confQuote(s.upstreamPath()))
	return []byte(b.String())
}

func (s *Server) renderHBA() []byte {
	lines := []string{
		"# Written by kineshim at every start; changes are lost. Connections without a matching line are refused.",
		"local all " + Superuser + " scram-sha-256",
		"local replication " + Superuser + "," + ReplicationRole + " scram-sha-256",
		"local " + Database + ",postgres " + KineRole + " scram-sha-256",
		"local postgres " + ReplicationRole + " scram-sha-256",
	}
	return []byte(strings.Join(append(lines, s.applicationHBA()...), "\n") + "\n")
}

// renderUpstream gives the walreceiver the peer's address. With hostaddr "", it looks up the name
// itself.
func (s *Server) renderUpstream(hostaddr string) []byte {
	return fmt.Appendf(nil, "primary_conninfo = %s\nprimary_slot_name = '%s'\n",
		confQuote(s.peerConninfo(StandbyName, hostaddr)+" passfile="+ConninfoQuote(s.upstreamPassfile())), StandbyName)
}

// noUpstream leaves a standby with the WAL that it has.
const noUpstream = "primary_conninfo = ''\nprimary_slot_name = ''\n"

// peerConninfo is the connection string with which PostgreSQL's own programs reach the peer. It
// contains no password.
func (s *Server) peerConninfo(applicationName, hostaddr string) string {
	info := fmt.Sprintf("%s port=%d user=%s application_name=%s %s", s.peerHost(hostaddr), s.cfg.Peer.Port, ReplicationRole, applicationName, s.conninfoTLS())
	return info + " gssencmode=disable connect_timeout=5 keepalives_idle=5 keepalives_interval=2 keepalives_count=3"
}

func (s *Server) renderPassfile() []byte {
	return fmt.Appendf(nil, "*:*:*:%s:%s\n", ReplicationRole, s.peerPassword())
}

// writeConf writes all files that the postmaster reads, except upstream.conf.
func (s *Server) writeConf() error {
	files := []struct {
		path    string
		content []byte
	}{
		{s.confPath(), s.renderConf(false)},
		{s.hbaPath(), s.renderHBA()},
		{s.identPath(), []byte("# kineshim uses no user name maps\n")},
		{s.toolPassfile(), s.renderPassfile()},
	}
	for _, f := range files {
		if err := s.writeConfig(f.path, f.content); err != nil {
			return err
		}
	}
	if err := s.writeTLS(); err != nil {
		return err
	}
	return s.emptyAutoConf()
}

// translateMessages puts the operator's language into effect in a server that has started.
func (s *Server) translateMessages(ctx context.Context, conn *pgconn.PgConn) error {
	if _, ok := s.cfg.Settings[language]; !ok {
		return nil
	}
	if err := s.writeConfig(s.confPath(), s.renderConf(true)); err != nil {
		return err
	}
	return s.reload(ctx, conn)
}

// emptyAutoConf undoes ALTER SYSTEM, and whatever a clone or a rewind has copied. PostgreSQL reads
// this file last.
func (s *Server) emptyAutoConf() error {
	const content = "# Emptied by kineshim. Use postgres.settings in kineshim's configuration instead of ALTER SYSTEM.\n"
	return s.writeConfig(filepath.Join(s.cfg.DataDir, "postgresql.auto.conf"), []byte(content))
}
