package pgconf_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgexec"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/pgtest/pgbin"
	"kineshim/testkit/testenv"
)

// installedPrograms returns the directory of the PostgreSQL used by the tests.
func installedPrograms(t *testing.T) string {
	t.Helper()
	dir, err := pgexec.FindBinDir("", "")
	Check(t, "find PostgreSQL", err)
	return dir
}

func TestTrySettings_SuggestsRemedy(t *testing.T) {
	pgbin.Require(t)
	bin := installedPrograms(t)
	for _, c := range []struct {
		name, value string
		want        []string
	}{
		{"shared_bufers", "1GB", []string{"has no setting shared_bufers", "did you mean shared_buffers?"}},
		{"no_such_thing_at_all", "1", []string{"has no setting no_such_thing_at_all", "remove it"}},
		{"work_mem", "512mb", []string{`"work_mem"`, `"512mb"`, "Valid units"}},
		{"work_mem", "", []string{`"work_mem"`}},
		{"shared_buffers", "'512MB'", []string{`"shared_buffers"`, "without PostgreSQL"}},
		{"max_connections", "0", []string{`"max_connections"`, "range"}},
		{"block_size", "8192", []string{`"block_size"`, "cannot be changed"}},
		{"role", "kine", []string{`"role"`}},
		{"lc_messages", "xx_XX.UTF-8", []string{`"lc_messages"`}},
		{"timezone", "Europe/Nowhere", []string{"Europe/Nowhere"}},
	} {
		// The other settings must not hide it.
		err := pgconf.TrySettings(
			t.Context(),
			bin,
			"",
			map[string]string{
				c.name: c.value, "log_min_messages": "panic", "log_error_verbosity": "terse",
				"log_line_prefix": "LOG: ",
			},
		)
		if !errors.Is(err, postgres.ErrSettings) {
			t.Errorf("%s = %q: %v", c.name, c.value, err)
			continue
		}
		for _, want := range c.want {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s = %q: %v does not contain %q", c.name, c.value, err, want)
			}
		}
		if strings.Contains(err.Error(), t.TempDir()) || strings.Contains(err.Error(), "skipping") {
			t.Errorf("%s = %q: %v is about our own files", c.name, c.value, err)
		}
	}
	if err := pgconf.TrySettings(t.Context(), bin, "", map[string]string{
		"work_mem": " 5 MB ", "MAX_connections": "0x10", "auto_explain.log_min_duration": "it's \\ 1",
		"datestyle": "iso, dmy",
	}); err != nil {
		t.Errorf("settings that PostgreSQL takes: %v", err)
	}
	if err := pgconf.TrySettings(t.Context(), t.TempDir(), "", map[string]string{"work_mem": "1MB"}); err == nil ||
		errors.Is(err, postgres.ErrSettings) {
		t.Errorf("without a PostgreSQL: %v", err)
	}
}

// PostgreSQL warns each session about unknown settings of an extension. That doesn't concern
// commits.
func TestSettings_MisspelledExtensionSettingIsHarmless(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1,
		WithSettings(map[string]string{
			"session_preload_libraries": "auto_explain", "auto_explain.no_such_thing": "1",
		})).WithData(ctx)
	n.StartPrimary(ctx, 1)
	if pgsession.Warning(n.Session(ctx, "postgres")) == "" {
		t.Error("PostgreSQL does not warn: test precondition not met")
	}
}

// A setting of another major version must not be suggested in its own place.
func TestExplainRefusal_SettingOfOtherVersion(t *testing.T) {
	for name, want := range map[string]string{
		"io_method":      "though other versions have it: remove it",
		"shared_bufers":  "did you mean shared_buffers?",
		"promote_triger": "correct the name or remove it",
	} {
		got := pgconf.ExplainRefusal(`unrecognized configuration parameter "` + name + `" in file "x" line 1`)
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestNearestSetting(t *testing.T) {
	for name, want := range map[string]string{
		"shared_bufers": "shared_buffers", "Shared_Buffer": "shared_buffers", "max_conections": "max_connections",
		"x": "", "walsize": "",
	} {
		if got := pgconf.NearestSetting(name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}

// reviewedUpTo are the latest releases whose settings have been reviewed. Minor releases add new
// ones.
var reviewedUpTo = map[string]string{"14": "140023", "15": "150018", "16": "160014", "17": "170012", "18": "180006"}

func TestSettings_AllAreClassified(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", n.Start(ctx, nil))
	if version := n.Value(ctx, `SHOW server_version_num`); version > reviewedUpTo[version[:2]] {
		t.Skipf("the settings of PostgreSQL %s have not been reviewed", version)
	}
	all := strings.Fields(
		n.Value(ctx,
			`SELECT string_agg(lower(name), ' ') FROM pg_settings WHERE context <> 'internal' AND name NOT LIKE '%.%'`),
	)
	if len(all) < 300 {
		t.Fatalf("only %q", all)
	}
	for _, name := range all {
		if _, forbidden := pgconf.ForbiddenSettings[name]; forbidden == slices.Contains(pgconf.AllowedSettings, name) {
			t.Errorf("%s is both allowed and forbidden, or neither", name)
		}
	}
}
