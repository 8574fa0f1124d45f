package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"kineshim/testkit/pgtest/pgbin"
)

// flaws are keys that releases have run with, by what the validation says about them.
var flaws = map[string]string{
	"native.max_txn_ops: 1.024 is read as 1": "native: {max_txn_ops: 1.024}\n",
	"accept_plain_text: has no value":        "accept_plain_text:\n",
	"is neither an IP address":               "http_listen: 127.0.0,1:8008\n",
	"has no interface none0": "vips: [{address: 10.99.0.50, interface: none0},\n" +
		"  {address: 10.99.0.255/24, hook: [/none/hook]}]\n",
	"is the broadcast address":     "",
	"vips.1.hook: open /none/hook": "",
}

func allFlaws() (text string) {
	for _, keys := range flaws {
		text += keys
	}
	return text
}

func expectFlaws(t *testing.T, wantCode int, prefix string, args ...string) {
	t.Helper()
	code, out := call(args...)
	for want := range flaws {
		before, _, found := strings.Cut(out, want)
		line := before[strings.LastIndexByte(before, '\n')+1:]
		isError := strings.HasPrefix(line, "  ") // errors are listed below the file's name
		if code != wantCode || !found || !strings.Contains(line, prefix) || isError != (prefix == "") {
			t.Errorf("%q: exit %d, %s\nwant exit %d and %q after %q", args, code, out, wantCode, want, prefix)
		}
	}
}

func TestValidation_SameForCheckInitAndJoin(t *testing.T) {
	a, _ := writeConfig(t, "a", "")
	enrolments := t.TempDir()
	expectCall(t, 0, "created cluster", "init", "--config", a, "--enrolments", enrolments)
	b, dataDir := writeConfig(t, "b", allFlaws())
	for _, args := range [][]string{
		{"--check"}, {"init", "--advertise", "127.0.0.1"}, {"init", "--enrolments", t.TempDir()},
		{"join"}, {"join", filepath.Join(enrolments, "b.json")},
	} {
		if os.Geteuid() != 0 && len(args) > 1 && args[1] == "--advertise" {
			continue // it opens the member's ports, which are below 1024 here
		}
		expectFlaws(t, 1, "", append(args, "--config", b)...)
	}
	expectAbsent(t, dataDir)
}

func TestValidation_OnlyWarnsAService(t *testing.T) {
	pgbin.Require(t)
	path, _ := writeConfig(t, "a", allFlaws())
	expectFlaws(t, 1, "level=WARN", "--config", path)
	expectCall(t, 1, "create a cluster with kineshim init", "--config", path) // past the validation
	expectCall(t, 0, "level=WARN", "clean-up", "--config", path)
	t.Setenv("SYSTEMD_EXEC_PID", "1")
	expectFlaws(t, 1, "", "--config", path, "--check")
	t.Setenv("SYSTEMD_EXEC_PID", strconv.Itoa(os.Getpid()))
	expectFlaws(t, 0, "warning: ", "--config", path, "--check")
}

// A replacement for a lost node gets the settings of the running one, flaws included.
func TestJoin_OnlyWarnsAboutInheritedSettings(t *testing.T) {
	a, _ := writeConfig(t, "a", "max_wait: 3s\n")
	enrolments := t.TempDir()
	expectCall(t, 0, "created cluster", "init", "--config", a, "--enrolments", enrolments)
	file := filepath.Join(enrolments, "b.json")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	const flawed = `native: {max_txn_ops: 1.024}\nvips: [{address: 10.99.0.50, interface: none0}]`
	if err := os.WriteFile(file, []byte(strings.Replace(string(text), "max_wait: 3s", flawed, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	b := newMachine(t, "b")
	code, out := call("join", "--config", b.config, "--data-dir", b.dataDir, file)
	if code != 0 || !strings.Contains(out, "1.024 is read as 1") || !strings.Contains(out, "warning: vips.0") {
		t.Errorf("exit %d, %s", code, out)
	}
}
