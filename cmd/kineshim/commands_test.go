package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/version"
	"kineshim/testkit/pgtest/pgbin"
)

func expectCall(t *testing.T, wantCode int, want string, args ...string) {
	t.Helper()
	if code, out := call(args...); code != wantCode || !strings.Contains(out, want) {
		t.Errorf("%q: exit %d, %s\nwant exit %d and %q", args, code, out, wantCode, want)
	}
}

func expectAbsent(t *testing.T, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s was created: %v", path, err)
		}
	}
}

func TestCommandLine_ExitCodesAndHelp(t *testing.T) {
	pgbin.Require(t)
	path, _ := writeConfig(t, "a", "")
	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{"--config FILE --check", 0, "is valid"},
		{"--config FILE clean-up", 0, ""},
		{"-config FILE", 2, "in -config"},
		{"clean-up --config FILE --name x", 2, "unknown flag: --name"},
		{"clean-up --config FILE --dry-run", 2, "unknown flag: --dry-run"},
		{"join --config FILE -- -b.json", 1, "-b.json"},
		{"--config -h", 1, "open -h"},
		{"-h", 0, "Available Commands"},
		{"token --help", 0, "--for role"},
		{"help init", 0, "--vip address"},
		{"__complete jo", 0, "join\tjoin a cluster"},
		{"__completeNoDesc init --adv", 0, "--advertise\n"},
		{"--version", 0, version.Version},
		{"operator --version a b", 0, version.Version},
		{"clean-up", 2, "--config is missing"},
		{"--check", 2, "--config is missing"},
		{"--config", 2, "needs an argument"},
		{"--config FILE --check=maybe", 2, "maybe"},
		{"--config FILE --max-wait 2", 2, `must be a duration like "30s"`},
		{"--config FILE --check false", 2, `unknown command "false"`},
	} {
		expectCall(t, c.code, c.want, strings.Fields(strings.ReplaceAll(c.line, "FILE", path))...)
	}
	if _, out := call("token", "--help"); strings.Contains(out, "--vip") {
		t.Errorf("token's help has the flags of init:\n%s", out)
	}
}

func TestCheck_ChangesNothingWithAnyCommand(t *testing.T) {
	pgbin.Require(t)
	m := newMachine(t, "a")
	expectCall(t, 0, "is valid", m.flags("init", "--check")...)
	expectCall(t, 0, "is valid", m.flags("join", "--check")...)
	expectAbsent(t, m.config, m.dataDir)

	a, aDir := writeConfig(t, "a", "")
	enrolments := filepath.Join(t.TempDir(), "enrolments")
	expectCall(t, 0, "is valid", "init", "--config", a, "--enrolments", enrolments, "--check")
	expectCall(t, 0, "is valid", "token", "--config", a, "--check")
	expectAbsent(t, aDir, enrolments)

	expectCall(t, 0, "created cluster", "init", "--config", a, "--enrolments", enrolments)
	b, bDir := writeConfig(t, "b", "")
	expectCall(t, 0, "is valid", "join", "--config", b, filepath.Join(enrolments, "b.json"), "--check")
	expectAbsent(t, bDir)
}

func TestInit_WritesAllFlags(t *testing.T) {
	pgbin.Require(t)
	m, dir := newMachine(t, "a"), t.TempDir()
	cert, key := filepath.Join(dir, "cert"), filepath.Join(dir, "key")
	writePair(t, cert, key)
	expectCall(t, 0, "is being created", m.flags("init", "--vip", "10.99.0.50", "--vip", "10.99.0.51,10.99.0.50",
		"--engine", "kine", "--max-wait", "3s", "--log-level", "debug", "--cert-file", cert, "--key-file", key)...)
	cfg := m.load(t)
	if len(cfg.VIPs) != 2 || cfg.Engine != config.EngineKine || cfg.MaxWait != 3*time.Second ||
		cfg.Log.Level != "debug" || cfg.ClientTLS != (config.ClientTLS{CertFile: cert, KeyFile: key}) {
		t.Errorf("%+v", cfg)
	}
}

func TestInit_FlagsThatDifferFromAnExistingFile(t *testing.T) {
	path, dataDir := writeConfig(t, "a", "")
	args := []string{"init", "--config", path, "--enrolments", t.TempDir()}
	expectCall(t, 1, "has engine: native, not kine", append(args, "--engine", "kine")...)
	expectCall(t, 1, "add the virtual addresses", append(args, "--vip", "10.99.0.50")...)
	expectAbsent(t, dataDir)
	expectCall(t, 0, "--max-wait is not saved", append(args, "--max-wait", "3s")...)
}
