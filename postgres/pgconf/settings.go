package pgconf

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// ForbiddenSettings are the PostgreSQL settings that operators can't change, each with the reason.
var ForbiddenSettings = map[string]string{
	"synchronous_standby_names":      gates,
	"synchronous_commit":             gates,
	"fsync":                          disk,
	"full_page_writes":               disk,
	"data_sync_retry":                disk,
	"zero_damaged_pages":             disk,
	"ignore_checksum_failure":        disk,
	"ignore_invalid_pages":           disk,
	"ignore_system_indexes":          disk,
	"wal_level":                      repl,
	"wal_log_hints":                  repl,
	"hot_standby":                    repl,
	"hot_standby_feedback":           repl,
	"max_wal_senders":                repl,
	"max_replication_slots":          repl,
	"max_slot_wal_keep_size":         "use postgres.slot_keep",
	"idle_replication_slot_timeout":  repl,
	"synchronized_standby_slots":     repl,
	"sync_replication_slots":         repl,
	"wal_sender_timeout":             repl,
	"wal_receiver_timeout":           repl,
	"wal_receiver_status_interval":   repl,
	"wal_receiver_create_temp_slot":  repl,
	"wal_retrieve_retry_interval":    repl,
	"primary_conninfo":               recovery,
	"primary_slot_name":              recovery,
	"promote_trigger_file":           recovery,
	"trigger_file":                   recovery,
	"restore_command":                recovery,
	"archive_cleanup_command":        recovery,
	"recovery_end_command":           recovery,
	"recovery_target":                recovery,
	"recovery_target_action":         recovery,
	"recovery_target_inclusive":      recovery,
	"recovery_target_lsn":            recovery,
	"recovery_target_name":           recovery,
	"recovery_target_time":           recovery,
	"recovery_target_timeline":       recovery,
	"recovery_target_xid":            recovery,
	"recovery_min_apply_delay":       recovery,
	"max_standby_streaming_delay":    recovery,
	"max_standby_archive_delay":      recovery,
	"restart_after_crash":            "kineshim's handling of a crash relies on it",
	"archive_mode":                   "a promoted standby would archive the same files as its predecessor",
	"update_process_title":           "kineshim shows recovery progress from it",
	"track_activities":               "kineshim watches the walreceiver through it",
	"superuser_reserved_connections": connections,
	"reserved_connections":           connections,
	"authentication_timeout":         connections,
	"pre_auth_delay":                 delays,
	"post_auth_delay":                delays,
	"autovacuum": "kine's table would grow without limit; " +
		"use autovacuum_naptime or autovacuum_vacuum_cost_delay to reduce its impact",
	"archive_timeout":                     "it would only fill the disk with WAL, because nothing is archived",
	"kineshim.writer":                     guard,
	"kineshim.session":                    guard,
	"track_counts":                        "kineshim needs it to find damaged pages, and autovacuum needs it too",
	"old_snapshot_threshold":              "lists and snapshots that take longer would fail",
	"transaction_isolation":               transaction,
	"transaction_read_only":               transaction,
	"transaction_deferrable":              transaction,
	"statement_timeout":                   timeouts,
	"lock_timeout":                        timeouts,
	"transaction_timeout":                 timeouts,
	"idle_session_timeout":                timeouts,
	"idle_in_transaction_session_timeout": timeouts,
	"client_connection_check_interval":    timeouts,
	"config_file":                         files,
	"hba_file":                            files,
	"ident_file":                          files,
	"data_directory":                      files,
	"external_pid_file":                   files,
	"include":                             files,
	"include_dir":                         files,
	"include_if_exists":                   files,
	"cluster_name":                        files,
	"listen_addresses":                    address,
	"port":                                address,
	"unix_socket_directories":             address,
	"unix_socket_permissions":             address,
	"unix_socket_group":                   address,
	"bonjour":                             address,
	"ssl":                                 certs,
	"ssl_ca_file":                         certs,
	"ssl_cert_file":                       certs,
	"ssl_key_file":                        certs,
	"ssl_crl_file":                        certs,
	"ssl_crl_dir":                         certs,
	"ssl_min_protocol_version":            certs,
	"ssl_max_protocol_version":            certs,
	"password_encryption":                 address,
	"db_user_namespace":                   address,
	"allow_system_table_mods":             "kineshim's roles and tables must not change",
	"exit_on_error":                       "any error would terminate its session and look like a crash",
	"logging_collector":                   logs,
	"log_destination":                     logs,
}

// The reasons for refusing settings.
const (
	gates    = "acknowledged writes could be lost"
	disk     = "it could cause or hide data corruption"
	repl     = "the standby could miss writes, or the disk fill up"
	recovery = "kineshim decides when and what a standby recovers"
	timeouts = "set it per session or role; globally it would terminate kineshim's own sessions"
	files    = "kineshim keeps its configuration in its own files"
	certs    = "PostgreSQL doesn't listen on the network: kineshim terminates TLS and renews the certificates"
	address  = "kineshim's own configuration decides who can connect where"
	logs     = "kineshim writes PostgreSQL's log itself"

	guard       = "only kineshim's sessions set it; set globally, it would let any client modify kine's table"
	connections = "kineshim must always find a free connection"
	delays      = "kineshim's own sessions would be delayed, and a failover with them"
	transaction = "it applies to a single transaction; use the matching default_ setting"
)

// settingName matches what PostgreSQL's configuration file accepts as a name, including those of
// extensions.
var settingName = regexp.MustCompile(`^[a-z_][a-z0-9_$]*(\.[a-z_][a-z0-9_$]*)?$`)

// ignoredSettings are those forbidden settings that the first released version accepted. A node
// that has one must still start after an upgrade, so they are ignored instead of refused.
var ignoredSettings = []string{
	"archive_timeout", "autovacuum", "old_snapshot_threshold", "post_auth_delay", "pre_auth_delay",
	"reserved_connections", "track_counts",
}

// WithoutIgnored returns the other settings, and logs a warning for each that is ignored.
func WithoutIgnored(settings map[string]string, log *slog.Logger) map[string]string {
	kept := maps.Clone(settings)
	for _, name := range ignoredSettings {
		if _, ok := kept[name]; ok {
			log.Warn("a PostgreSQL setting is ignored: remove it from the configuration", "setting", name,
				"why", ForbiddenSettings[name])
			delete(kept, name)
		}
	}
	return kept
}

// CheckSettings returns an error for each setting that is forbidden or malformed.
func CheckSettings(settings map[string]string) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		value, lower := settings[name], strings.ToLower(strings.TrimSpace(name))
		why, forbidden := ForbiddenSettings[lower]
		switch {
		case forbidden:
			errs = append(errs, fmt.Errorf("postgres setting %s: not allowed: %s", name, why))
		case lower != name && settingName.MatchString(lower):
			errs = append(errs, fmt.Errorf("postgres setting %q: not a parameter name in lower case: write %s", name, lower))
		case !settingName.MatchString(name):
			errs = append(errs, fmt.Errorf("postgres setting %q: not a parameter name in lower case", name))
		case strings.ContainsAny(value, "\n\r\x00"):
			errs = append(errs, fmt.Errorf("postgres setting %s: the value has a line break", name))
		case lacks(name, value) != "":
			errs = append(errs, fmt.Errorf("postgres setting %s: %q lacks %s", name, value, lacks(name, value)))
		}
	}
	return errors.Join(errs...)
}

// publicSchema matches the schema in a list. It is case-insensitive only when unquoted.
var publicSchema = regexp.MustCompile(`(^|,)\s*((?i:public)|"public")\s*(,|$)`)

// lacks returns the required item that a list setting lacks; "": nothing.
func lacks(name, value string) string {
	switch {
	case name == "search_path" && !publicSchema.MatchString(value):
		return "public, the schema of kine's table: ALTER ROLE or ALTER DATABASE … SET search_path sets it for one " +
			"application"
	case name == "dynamic_library_path" && !strings.Contains(value, "$libdir"):
		return "$libdir, which contains the library that a standby needs to receive WAL"
	}
	return ""
}
