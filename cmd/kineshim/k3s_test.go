package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/enroll"
	"kineshim/internal/cli"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
	"kineshim/testkit/pgtest/pgbin"
	"kineshim/testkit/testenv"
)

// k3sSystem is the root of a machine's k3s files.
type k3sSystem string

func newK3sSystem(t *testing.T, files map[string]string) k3sSystem {
	t.Helper()
	t.Setenv("K3S_TOKEN", "")
	t.Setenv("K3S_AGENT_TOKEN", "")
	root := t.TempDir()
	for name, content := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return k3sSystem(root)
}

// run runs kineshim on the system, and checks the exit code and a part of the output.
func (s k3sSystem) run(t *testing.T, stdin string, wantCode int, want string, args ...string) string {
	t.Helper()
	var out bytes.Buffer
	o := options{enroll.Options{SystemRoot: string(s)}}
	code := cli.Run(t.Context(), o.rootCommand(), args, strings.NewReader(stdin), &out, &out)
	if code != wantCode || !strings.Contains(out.String(), want) {
		t.Errorf("%v: exit %d, want %d and %q in:\n%s", args, code, wantCode, want, &out)
	}
	return out.String()
}

func (s k3sSystem) inspect(t *testing.T) k3sconfig.Server {
	t.Helper()
	k, err := k3sconfig.Inspect(string(s))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func k3sSettings(t *testing.T, dataDir string) k3ssetup.Settings {
	t.Helper()
	s, err := k3ssetup.LoadSettings(dataDir)
	if s == nil || err != nil {
		t.Fatalf("the settings in %s: %v, %v", dataDir, s, err)
	}
	return *s
}

const k3sServerDir = k3sconfig.DefaultDataDir + "/server/"

var k3sWithData = map[string]string{k3sServerDir + "db/state.db": "", k3sServerDir + "token": "K10ab::server:old\n"}

func TestInitK3s_ChoosesTokens(t *testing.T) {
	pgbin.Require(t)
	for name, c := range map[string]struct {
		files     map[string]string
		env, file string
		want      k3sconfig.Tokens
	}{
		"from the environment": {env: "K10ab::server:old", want: k3sconfig.Tokens{Server: "old"}},
		"from a file":          {env: "ignored", file: "old\r\n", want: k3sconfig.Tokens{Server: "old"}},
		"from config.yaml": {files: map[string]string{k3sconfig.DefaultFile: "token: a\nagent-token: b\n"},
			want: k3sconfig.Tokens{Server: "a", Agent: "b"}},
	} {
		t.Run(name, func(t *testing.T) {
			a, system := newMachine(t, "a"), newK3sSystem(t, c.files)
			t.Setenv("K3S_TOKEN", c.env)
			args := a.flags("init", "--k3s")
			if c.file != "" {
				args = append(args, "--k3s-token-file", string(newK3sSystem(t, map[string]string{"t": c.file}))+"/t")
			}
			system.run(t, "", 0, "shimctl k3s install-command | sh", args...)
			k := system.inspect(t)
			if k.Configured != c.want || !k.UsesKineshim() || k3sSettings(t, a.dataDir).Tokens != c.want {
				t.Errorf("got %+v, want %+v", k, c.want)
			}
		})
	}
}

func TestInitK3s_LeavesAK3sWithDataAlone(t *testing.T) {
	pgbin.Require(t)
	a, system := newMachine(t, "a"), newK3sSystem(t, k3sWithData)
	t.Setenv("K3S_TOKEN", "new")
	system.run(t, "", 1, "It keeps its own", a.flags("init", "--k3s")...)
	expectAbsent(t, a.config, a.dataDir)
	t.Setenv("K3S_TOKEN", "")
	system.run(t, "", 0, "\n  shimctl k3s migrate\n", a.flags("init", "--k3s")...)
	expectAbsent(t, system.inspect(t).DropIn)
	if s := k3sSettings(t, a.dataDir); s.Server != "old" || s.Agent != "" || s.MigrateFrom != "a" {
		t.Errorf("got %+v", s)
	}
}

func TestInitK3s_ChangesNothingIfRefusedOrDry(t *testing.T) {
	pgbin.Require(t)
	a, system := newMachine(t, "a"), newK3sSystem(t, nil)
	system.run(t, "", 0, "write k3s's configuration", a.flags("init", "--k3s", "--dry-run")...)
	system.run(t, "", 2, "need --k3s", a.flags("init", "--k3s-token-file", "t")...)
	system.run(t, "", 1, "is missing or empty", a.flags("init", "--k3s", "--k3s-token-file", a.config)...)
	system.run(t, "", 1, "the cluster's own certificates",
		a.flags("init", "--k3s", "--client-listen", "http://"+testenv.Address(t))...)
	newK3sSystem(t, map[string]string{k3sServerDir + "db/state.db": ""}).
		run(t, "", 1, "its token is missing", a.flags("init", "--k3s")...)
	newK3sSystem(t, map[string]string{k3sServerDir + "db/etcd/member/wal/0": "", k3sServerDir + "token": "old"}).
		run(t, "", 0, "client_listen: 127.0.0.1:2385", a.flags("init", "--k3s", "--dry-run", "--client-listen", "",
			"--http-listen", testenv.Address(t))...)
	expectAbsent(t, a.config, a.dataDir, system.inspect(t).DropIn)
}

func TestJoinK3s_WithFiles(t *testing.T) {
	path, founder := writeConfig(t, "a", "accept_plain_text: false\n")
	enrolments := t.TempDir()
	newK3sSystem(t, nil).run(t, "", 0, "k3s is configured", "init", "--k3s", "--config", path, "--enrolments", enrolments)
	tokens := k3sSettings(t, founder).Tokens
	if witness, err := os.ReadFile(filepath.Join(enrolments, "w.json")); err != nil ||
		bytes.Contains(witness, []byte(tokens.Server)) || bytes.Contains(witness, []byte(tokens.Agent)) {
		t.Errorf("the witness has a token of k3s, or no file: %v", err)
	}
	join := func(system k3sSystem, want string) k3ssetup.Settings {
		b := newMachine(t, "b")
		system.run(t, "", 0, want, "join", "--config", b.config, "--data-dir", b.dataDir, filepath.Join(enrolments, "b.json"))
		return k3sSettings(t, b.dataDir)
	}
	empty, used := newK3sSystem(t, nil), newK3sSystem(t, k3sWithData)
	if s := join(empty, "install-command"); s.Tokens != tokens || empty.inspect(t).Configured != tokens {
		t.Errorf("got %+v, want %+v", s, tokens)
	}
	if s := join(used, "shimctl k3s migrate"); s.Server != "old" || s.MigrateFrom != "b" {
		t.Errorf("got %+v", s)
	}
	expectAbsent(t, used.inspect(t).DropIn)
}

// checkK3sConfigured checks the drop-ins after init --k3s --vip 10.99.0.50/24 and join.
func checkK3sConfigured(t *testing.T, first, second k3sSystem, b machine) {
	t.Helper()
	one, other := first.inspect(t), second.inspect(t)
	if tokens := one.Configured; tokens != other.Configured || tokens.Server == "" || tokens.Agent == "" {
		t.Errorf("the tokens are %+v and %+v", tokens, other.Configured)
	}
	if want := "https://" + b.address + ":2379,https://10.99.0.50:2379"; other.Endpoint != want {
		t.Errorf("the second server's endpoints are %s, want %s", other.Endpoint, want)
	}
}
