package k3sconfig

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// systemWith creates the files, by their absolute paths, below a new root.
func systemWith(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, content := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestInspect_FindsDataAndTokens(t *testing.T) {
	const server, unit = DefaultDataDir + "/server/", "/etc/systemd/system/k3s.service"
	for name, c := range map[string]struct {
		files      map[string]string
		data, etcd bool
		want       Tokens
	}{
		"no k3s":          {},
		"only configured": {files: map[string]string{DefaultFile: "token: a\nagent-token: b\n"}, want: Tokens{"a", "b"}},
		"custom CAs":      {files: map[string]string{server + "tls/server-ca.crt": "x"}},
		"an agent":        {files: map[string]string{DefaultDataDir + "/agent/client-ca.crt": "x"}},
		"SQLite, and agents use the server token": {data: true, want: Tokens{Server: "a:b"}, files: map[string]string{
			server + "db/state.db": "", server + "token": "K10ab::server:a:b\n",
			server + "agent-token": "K10ab::server:a:b\n"}},
		"the stored token is newer": {data: true, etcd: true, want: Tokens{"rotated", "b"}, files: map[string]string{
			server + "db/etcd/member/wal/0": "", server + "token": "K10ab::server:rotated\n",
			server + "agent-token": "K10ab::node:b\n", DefaultFile: "token: old\n"}},
		"another data directory": {data: true, want: Tokens{"a", "b"}, files: map[string]string{
			unit: "ExecStart=/usr/local/bin/k3s server -d /srv/k3s --agent-token b\n", "/srv/k3s/server/token": "a"}},
		"token-file overrides token": {want: Tokens{Server: "file"}, files: map[string]string{
			DefaultFile: "token-file: /t\ntoken: key\n", "/t": "\ufefffile\r\n"}},
		"the installer's environment": {want: Tokens{Server: "env"}, files: map[string]string{
			unit + ".env": "K3S_TOKEN='env'\n"}},
	} {
		k, err := Inspect(systemWith(t, c.files))
		if err != nil || k.HasData != c.data || k.EmbeddedEtcd != c.etcd || k.Tokens() != c.want {
			t.Errorf("%s: got %+v, %v", name, k, err)
		}
	}
}

func TestInspect_SeparatesTheOperatorsNodeIPFromOurs(t *testing.T) {
	k, err := Inspect(systemWith(t, map[string]string{
		DefaultFile:   "node-ip: [10.0.0.1, 'fd00::1']\ncluster-cidr:\n- 10.42.0.0/16\n- fd42::/56\n",
		DefaultDropIn: "node-ip: 10.0.0.2\n",
	}))
	if err != nil || k.NodeIP != "10.0.0.1,fd00::1" || k.DropInNodeIP != "10.0.0.2" ||
		k.ClusterCIDR != "10.42.0.0/16,fd42::/56" {
		t.Errorf("got %+v, %v", k, err)
	}
}

func TestServer_Version(t *testing.T) {
	for want, files := range map[string]map[string]string{
		"": nil,
		"v1.34.1+k3s1": {installedProgram: "#!/bin/sh\necho 'k3s version v1.34.1+k3s1 (24fc436e)'\n" +
			"echo 'go version go1.24.6'\n"},
	} {
		if got, err := (Server{Root: systemWith(t, files)}).Version(t.Context()); got != want || err != nil {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}

func TestReadToken_RefusesWhatIsNoToken(t *testing.T) {
	root := systemWith(t, map[string]string{
		"empty": "\n", "lines": "secret\nsecret\n", "long": strings.Repeat("secret", maxTokenBytes)})
	for _, name := range []string{"empty", "lines", "long", "missing"} {
		if _, err := ReadToken(filepath.Join(root, name)); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
