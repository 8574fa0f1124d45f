package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/internal/config"
	"kineshim/internal/pki/clientcerts"
	"kineshim/testkit/pgtest/pgbin"
	"kineshim/testkit/testenv"
)

// A joining node authenticates clients like the other node, so that k3s has the same settings on both.
func TestJoin_InheritsClientAuthentication(t *testing.T) {
	for name, c := range map[string]struct{ founders, url, printed string }{
		"not mentioned": {"", "https://127.0.0.1:2379", "--datastore-endpoint=https://127.0.0.1:2379"},
		"with certificates": {"accept_plain_text: false\n", "https://127.0.0.1:2379",
			"--datastore-endpoint=https://127.0.0.1:2379 --datastore-cafile="},
		"in plain text, as wanted": {"accept_plain_text: true\n", "http://127.0.0.1:2379", ""},
	} {
		t.Run(name, func(t *testing.T) {
			path, founder := writeConfig(t, "a", c.founders)
			enrolments, b := t.TempDir(), newMachine(t, "b")
			_, initSays := call("init", "--config", path, "--enrolments", enrolments)
			code, joinSays := call("join", "--config", b.config, "--data-dir", b.dataDir, filepath.Join(enrolments, "b.json"))
			if code != 0 {
				t.Fatalf("join: exit %d, %s", code, joinSays)
			}
			cfg := b.load(t)
			if got := cfg.ClientAddresses()[0].URL(); got != c.url {
				t.Errorf("b serves %s, want %s", got, c.url)
			}
			for _, said := range []string{initSays, joinSays} {
				if c.printed == "" && (strings.Contains(said, "Warning") || strings.Contains(said, "datastore")) ||
					!strings.Contains(said, c.printed) {
					t.Errorf("%s\nwant %q", said, c.printed)
				}
			}
			for _, dir := range []string{founder, b.dataDir} {
				if _, err := clientcerts.In(dir).Validity(); (err == nil) != cfg.IssuesCertificates() {
					t.Errorf("k3s's certificate: %v", err)
				}
			}
		})
	}
}

// Scripts for the first release may say so. The file then has what was decided.
func TestInit_HTTPSelectsPlainText(t *testing.T) {
	pgbin.Require(t)
	a := newMachine(t, "a")
	url := "http://" + testenv.Address(t)
	code, out := typed(t.Context(), "", a.flags("init", "--client-listen", url)...)
	if code != 0 || !strings.Contains(out, "This server is in plain text, because --client-listen has http://") ||
		!strings.Contains(out, "Warning: "+url+" requires no client certificate") {
		t.Errorf("exit %d, %s", code, out)
	}
	if cfg := a.load(t); cfg.AcceptPlainText == nil || !*cfg.AcceptPlainText {
		t.Error("the configuration lacks accept_plain_text: true")
	}
}

func TestInit_RequiresClientCertificates(t *testing.T) {
	pgbin.Require(t)
	a := newMachine(t, "a")
	address := testenv.Address(t)
	code, out := typed(t.Context(), "", a.flags("init", "--client-listen", address)...)
	dir := clientcerts.In(a.dataDir)
	if code != 0 || !strings.Contains(out, dir.K3sCommand("https://"+address)) ||
		!strings.Contains(out, "\n  datastore-certfile: "+dir.Cert()+"\n") {
		t.Errorf("exit %d, %s", code, out)
	}
	for path, mode := range map[string]os.FileMode{string(dir): 0o700,
		dir.Key(): 0o600, dir.Cert(): 0o600, dir.CA(): 0o600} {
		if fi, err := os.Stat(path); err != nil || fi.Mode().Perm() != mode {
			t.Errorf("%s: %v, %v", path, fi, err)
		}
	}
	// A regenerated configuration matches k3s's settings.
	text, err := config.NodeFile{By: "x", Name: "a", DataDir: "/d"}.Text()
	if err != nil || !strings.Contains(string(text), "client_listen: https://127.0.0.1:2379\n") {
		t.Error(text)
	}
}
