package pgconf_test

import (
	"bytes"
	"log/slog"
	"maps"
	"strings"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/postmaster"
	"kineshim/testkit/testenv"
)

func TestForbiddenSettings_CoverManagedSettings(t *testing.T) {
	s := NewNode(t, testenv.Port(t), 1)
	var set []string
	for _, kv := range append(s.Conf.LockedSettings(), s.Conf.OwnSettings()...) {
		set = append(set, kv[0])
	}
	for _, name := range append(set, "primary_conninfo", "restore_command", "include", "data_sync_retry",
		"kineshim.writer") {
		if err := pgconf.CheckSettings(map[string]string{name: "x"}); err == nil {
			t.Errorf("%s may be set by users", name)
		}
	}
	if err := pgconf.CheckSettings(map[string]string{"search_path": `"PUBLIC"`}); err == nil {
		t.Error("another schema was accepted as public")
	}
	for _, kv := range pgconf.DefaultSettings {
		if err := pgconf.CheckSettings(map[string]string{kv[0]: "x"}); err != nil {
			t.Errorf("%s may not be set: %v", kv[0], err)
		}
	}
}

func TestSettings_ReachTheServer(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1, func(c *postgres.Config) {
		c.Settings = map[string]string{"maintenance_work_mem": "65MB", "jit": "on", "kineshim.quote": `it's a \ backslash`}
	}).WithData(ctx)
	Check(t, "start", a.Start(ctx, nil))
	for name, want := range map[string]string{
		"maintenance_work_mem": "65MB", "jit": "on", "kineshim.quote": `it's a \ backslash`, "hba_file": a.Conf.HBAPath(),
	} {
		if got := a.Value(ctx, `SHOW `+name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if got := a.Value(ctx, `SELECT count(*) FROM pg_hba_file_rules WHERE error IS NOT NULL `+
		`OR auth_method <> 'scram-sha-256' OR type <> 'local'`); got != "0" {
		t.Errorf("%s lines of pg_hba.conf are wrong", got)
	}
}

// Few machines have another language installed, so POSIX stands for one.
func TestApplyLanguage_OnlyAfterStartup(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1, WithSettings(map[string]string{pgconf.LanguageSetting: "POSIX"})).WithData(ctx)
	for range 2 {
		Check(t, "start", a.Start(ctx, nil))
		what := func() string { return "the language hasn't changed since the start" }
		Check(t, "log", postgres.Poll(ctx, postmaster.PollStart, what, func() (bool, error) {
			return strings.Contains(a.Process.LogSince(a.Process.Last().LogFrom),
				`parameter "lc_messages" changed to "POSIX"`), nil
		}))
		if got := a.Value(ctx, `SHOW lc_messages`); got != "POSIX" {
			t.Errorf("lc_messages is %q", got)
		}
		Check(t, "stop", a.StopImmediate(ctx))
	}
}

// With an empty item in the list, PostgreSQL loads none of the libraries, and reports that only in
// its log.
func TestSettings_IgnoreEmptyPreloadItems(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1,
		WithSettings(map[string]string{"shared_preload_libraries": "auto_explain,, "})).WithData(ctx)
	Check(t, "start", a.Start(ctx, nil))
	for _, library := range []string{"auto_explain", "plpgsql"} {
		if a.Value(ctx, `SELECT count(*) FROM pg_settings WHERE name LIKE '`+library+`.%'`) == "0" {
			t.Errorf("%s is not loaded", library)
		}
	}
}

// A configuration that the first released version accepted must not keep a node from starting.
func TestSettings_FormerlyAcceptedAreIgnored(t *testing.T) {
	var log bytes.Buffer
	given := map[string]string{"track_counts": "off", "autovacuum": "off", "work_mem": "8MB"}
	s := NewNode(t, testenv.Port(t), 1, func(c *postgres.Config) {
		c.Settings, c.Log = given, slog.New(slog.NewTextHandler(&log, nil))
	})
	if !maps.Equal(s.Config.Settings, map[string]string{"work_mem": "8MB"}) {
		t.Errorf("%v", s.Config.Settings)
	}
	if !strings.Contains(log.String(), "setting=track_counts") || len(given) != 3 {
		t.Errorf("%s, %v", log.String(), given)
	}
}

func TestWALCompression_IsLZ4IfAvailable(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", a.Start(ctx, nil))
	const query = `SELECT setting <> 'off' AND (setting = 'lz4') = coalesce('lz4' = ANY (enumvals), false)
		FROM pg_settings WHERE name = 'wal_compression'`
	if a.Value(ctx, query) != "t" {
		t.Errorf("wal_compression is %s", a.Value(ctx, `SHOW wal_compression`))
	}

	want := a.Value(ctx, `SELECT 'lz4' = ANY (enumvals) FROM pg_settings WHERE name = 'default_toast_compression'`) == "t"
	if has, known := a.Conf.HasLZ4(ctx, a.Runner.BinDir()); has != want || !known {
		t.Errorf("HasLZ4() = %v, %v; want %v, true", has, known, want)
	}
	if _, known := a.Conf.HasLZ4(ctx, t.TempDir()); known {
		t.Error("HasLZ4() has an answer without any programs")
	}
}
