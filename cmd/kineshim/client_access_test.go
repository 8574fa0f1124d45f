package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/internal/config"
	"kineshim/raftwitness/member"
	"kineshim/testkit/pgtest/pgbin"
)

func writeText(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o640); err != nil {
		t.Fatal(err)
	}
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func expectExit(t *testing.T, args []string, want int, parts ...string) {
	t.Helper()
	code, out := call(args...)
	for _, part := range append(parts, "") {
		if code != want || !strings.Contains(out, part) {
			t.Fatalf("%q: exit %d, %s\nwant exit %d and %q", args, code, out, want, part)
		}
	}
}

var bothRemedies = []string{"accept_plain_text: true", "accept_plain_text: false"}

func TestInit_AddsPlainTextKey(t *testing.T) {
	pgbin.Require(t)
	from, recoveryKey := backupWith(t, `{"file": "node: old\naccept_plain_text: true"}`)
	for name, more := range map[string][]string{"new": nil, "for k3s": {"--k3s"}, "from a backup": from} {
		t.Run(name, func(t *testing.T) {
			a, system := newMachine(t, "a"), newK3sSystem(t, nil)
			const comment = "# managed by hand\n"
			keys := "node: a\ndata_dir: " + a.dataDir + "\n"
			target := a.config + ".real"
			writeText(t, target, comment+keys)
			if err := os.Symlink(target, a.config); err != nil {
				t.Fatal(err)
			}

			args := a.flags("init", more...)
			system.run(t, recoveryKey, 0, `add "accept_plain_text: false" to the existing`, append(args, "--dry-run")...)
			system.run(t, recoveryKey, 0, "nothing was changed", append(args, "--check")...)
			if got := readText(t, target); got != comment+keys {
				t.Fatalf("a dry run has changed the file to %q", got)
			}

			system.run(t, recoveryKey, 0, `Added "accept_plain_text: false"`, args...)
			if got, want := readText(t, target), comment+config.RefusePlainText+keys; got != want {
				t.Errorf("the file has %q; want %q", got, want)
			}
			if info, err := os.Stat(a.config); err != nil || info.Mode().Perm() != 0o640 {
				t.Errorf("Stat() = %v, %v; want mode 0640", info, err)
			}
		})
	}
}

func TestInit_RefusesPlainAddressWithoutKey(t *testing.T) {
	path, dataDir := writeConfig(t, "a", "client_listen: http://127.0.0.1:2379\n")
	before := readText(t, path)
	expectExit(t, []string{"init", "--config", path, "--enrolments", t.TempDir()}, 1, "https://", bothRemedies[0])
	expectAbsent(t, dataDir)
	if got := readText(t, path); got != before {
		t.Errorf("the file has changed to %q", got)
	}
}

// The other server may run a release that accepts a missing or empty key.
func TestJoin_NeverInheritsAnOmission(t *testing.T) {
	for _, c := range []struct {
		name, settings string
		hasFile        bool
	}{
		{"the other file lacks the key", "engine: native\n", false},
		{"the other file has no shared keys", "", false},
		{"the other file has an empty key", "accept_plain_text:\n", false},
		{"its own file lacks the key", config.AcceptPlainText, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			founder, _ := writeConfig(t, "a", "")
			enrolments, b := t.TempDir(), newMachine(t, "b")
			expectExit(t, []string{"init", "--config", founder, "--enrolments", enrolments}, 0)

			file := filepath.Join(enrolments, "b.json")
			e, err := member.ReadEnrolment(file)
			if err != nil {
				t.Fatal(err)
			}
			e.Settings = c.settings
			text, err := json.Marshal(e)
			if err != nil {
				t.Fatal(err)
			}
			writeText(t, file, string(text))
			if c.hasFile {
				writeText(t, b.config, "node: b\ndata_dir: "+b.dataDir+"\n")
			}

			expectExit(t, []string{"join", "--config", b.config, "--data-dir", b.dataDir, file}, 0, "https://127.0.0.1:2379")
			if cfg := b.load(t); !cfg.IssuesCertificates() {
				t.Errorf("clients need no certificate with:\n%s", readText(t, b.config))
			}
		})
	}
}

func TestMember_IsRefusedWithoutPlainTextKey(t *testing.T) {
	pgbin.Require(t)
	founder, _ := writeConfig(t, "a", config.AcceptPlainText)
	enrolments := t.TempDir()
	expectExit(t, []string{"init", "--config", founder, "--enrolments", enrolments}, 0)
	path, dataDir := writeConfig(t, "b", config.AcceptPlainText)
	join := []string{"join", "--config", path, filepath.Join(enrolments, "b.json")}
	expectExit(t, join, 0)

	const serverOnly = "client_tls: {cert_file: /c, key_file: /k}\nclient_listen: :2379\n"
	const verifying = "client_tls: {cert_file: /c, key_file: /k, trusted_ca_file: /ca}\n"
	for _, more := range []string{
		"", "accept_plain_text:\n", serverOnly,
		"applications: {listen: ['127.0.0.1:12'], accept_plain_text: true}\n",
		verifying + "client_listen: ['https://:2379', 'http://127.0.0.1:2380']\n",
	} {
		before := readText(t, writeConfigOf(t, "b", dataDir, more))
		for _, args := range [][]string{{"--config", path, "--check"}, join, {"--config", path}} {
			expectExit(t, args, 1, bothRemedies...)
		}
		expectExit(t, []string{"clean-up", "--config", path}, 0)
		if got := readText(t, path); got != before {
			t.Errorf("the file has changed to %q", got)
		}
	}
}
