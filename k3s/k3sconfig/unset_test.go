package k3sconfig

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const unitPath = "/etc/systemd/system/k3s.service"

var unwantedFlags = []string{"cluster-init", "server", "token", "datastore-endpoint"}

func serverWithFiles(t *testing.T, root string, files map[string]string) Server {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(root, strings.TrimPrefix(name, root))
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	k, err := Inspect(root)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestWithout_RemovesFlagsEverywhere(t *testing.T) {
	root := t.TempDir()
	k := serverWithFiles(t, root, map[string]string{
		unitPath: "[Service]\nEnvironment=A=1\nEnvironment=\"K3S_TOKEN=a b\"\nEnvironment=K3S_URL=https://x B=2\n" +
			"EnvironmentFile=-" + unitPath + ".env\nExecStart=/usr/local/bin/k3s \\\n    server \\\n" +
			"\t'--cluster-init' \\\n\t'--disable' \\\n\t'traefik' \\\n\t'-t' \\\n\t'--odd value' \\\n" +
			"\t'--datastore-endpoint=mysql://u:p@tcp(h)/d' \\\n\nRestart=always\n",
		unitPath + ".env": "K3S_TOKEN='x'\nK3S_NODE_NAME=One\n",
		DefaultFile: "\ufeff# mine\r\ntoken: >-\r\n  abc\r\n" +
			"# about labels\r\nnode-label:\r\n- token\r\n\"server\": x",
		DefaultFile + ".d/a.yaml": "secrets-encryption: true\n",
	})
	if !k.Enabled("cluster-init") || k.Setting("server") != "x" {
		t.Fatalf("got %+v", k)
	}
	edits, err := k.Without(unwantedFlags...)
	if err != nil || len(edits) != 3 {
		t.Fatalf("got %v, %v", edits, err)
	}
	k = serverWithFiles(t, root, edits)
	for _, flag := range unwantedFlags {
		if k.Enabled(flag) {
			t.Errorf("%s is still set: %v", flag, edits)
		}
	}
	if want := []string{"/usr/local/bin/k3s", "server", "--disable", "traefik"}; !slices.Equal(k.service.command, want) {
		t.Errorf("got %q", k.service.command)
	}
	name, _ := k.NodeName()
	if name != "one" || len(k.service.env) != 3 || k.Setting("node-label") != "token" || !k.Enabled("secrets-encryption") {
		t.Errorf("other settings have changed: %v", edits)
	}
	if text := edits[filepath.Join(root, DefaultFile)]; !strings.Contains(text, "abc\n# about labels\n") {
		t.Errorf("the old token or a comment is lost:\n%s", text)
	}
}

func TestWithout_RefusesWhatItCannotEdit(t *testing.T) {
	for name, files := range map[string]map[string]string{
		"one line":  {DefaultFile: `{"token": "x", "disable": "traefik"}`},
		"an anchor": {DefaultFile: "token: &t x\nagent-token: *t\n"},
		"a variable": {unitPath: "[Service]\nEnvironment=\"ARGS=server --cluster-init\"\n" +
			"ExecStart=/usr/local/bin/k3s $ARGS\n"},
	} {
		edits, err := serverWithFiles(t, t.TempDir(), files).Without(unwantedFlags...)
		if err == nil || !strings.Contains(err.Error(), "can't be edited automatically") {
			t.Errorf("%s: got %v, %v", name, edits, err)
		}
	}
}
