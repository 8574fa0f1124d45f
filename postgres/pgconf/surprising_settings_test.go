package pgconf_test

import (
	"strings"
	"testing"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
)

// hostile settings are allowed, because applications may want them. Each would change the meaning
// of kineshim's own statements, or break them.
var hostile = map[string]string{
	"default_transaction_isolation": "serializable", "default_transaction_read_only": "on",
	"default_transaction_deferrable": "on",
	"client_min_messages":            "error", "client_encoding": "LATIN1", "standard_conforming_strings": "off",
	"backslash_quote": "off",
	"array_nulls":     "off", "transform_null_equals": "on", "quote_all_identifiers": "on", "bytea_output": "escape",
	"datestyle":     "German, DMY",
	"intervalstyle": "sql_standard", "timezone": "Pacific/Chatham", "extra_float_digits": "-15",
	"default_table_access_method": "none",
	"default_tablespace":          "none", "search_path": `"$user", public`, "row_security": "off",
	"session_replication_role": "replica",
	"temp_file_limit":          "0", "max_stack_depth": "100kB",
	"log_error_verbosity": "terse", "log_line_prefix": "", "max_files_per_process": "64", "max_parallel_workers": "0",
	"work_mem":      "64",
	"log_statement": "all", "log_min_duration_statement": "0", "log_transaction_sample_rate": "1",
	"application_name": "kineshim_standby",
}

func TestSettings_DoNotAffectOwnSessions(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx, WithSettings(hostile))
	FailOverWithTail(t, ctx, a, b)
	Check(t, "rewind", a.Rewind(ctx, nil))
	Check(t, "start a", a.Start(ctx, nil))
	Check(t, "follow", a.Follow(ctx))
	Check(t, "check upstream", a.CheckUpstream(ctx))
	CheckRejoined(t, ctx, a, b)
	Check(t, "probe", b.Probe(ctx))
	if _, err := b.Statistics(ctx); err != nil {
		t.Error(err)
	}
	if err := b.EnsureApplication(ctx, postgres.Application{
		Database: "shop", User: "clerk", Connections: 5,
	}, "long enough"); err != nil {
		t.Error(err)
	}
	if log := ReadAll(t, b.Process.LogPath()); strings.Contains(log, "SCRAM-SHA-256$") ||
		!strings.Contains(log, "kineshim.probe") {
		t.Error("the log has a password's verifier, or no statements at all")
	}
	if o := b.MustObserve(ctx); len(o.Standbys) != 1 || o.Standbys[0].AppName != postgres.StandbyName {
		t.Errorf("standbys: %+v", o.Standbys)
	}
}
