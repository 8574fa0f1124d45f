package k3sconfig

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestLoad_Precedence adds one file after another, each of which overrides the ones before.
func TestLoad_Precedence(t *testing.T) {
	const unit = "/etc/systemd/system/k3s.service"
	const service = "[Service]\nEnvironment=\"K3S_DATASTORE_ENDPOINT=unit\" X=y\nEnvironmentFile=-/etc/default/%N\n" +
		"ExecStart=/usr/local/bin/k3s \\\n    server \\\n\t'-d' \\\n\t'/my data' \\\n\n"
	root := t.TempDir()
	for _, step := range []struct{ path, text, endpoint, dataDir string }{
		{unit + ".env", `K3S_DATASTORE_ENDPOINT='mysql://u:p#$ \@tcp(h)/'`, `mysql://u:p#$ \@tcp(h)/`, ""},
		{unit, service, "unit", "/my data"},
		{"/etc/default/k3s", "# c\r\nK3S_DATASTORE_ENDPOINT=\"a\\\"b\"\r\nOPTS=--datastore-endpoint opts",
			`a"b`, "/my data"},
		{DefaultFile, "\ufeffdata-dir: /no\ndatastore-endpoint: x\n\"datastore-endpoint\": 'yaml' # c",
			"yaml", "/my data"},
		{DefaultFile + ".d/20.YML", "datastore-endpoint+: [x, second]", "second", "/my data"},
		{DefaultFile + ".d/10.yaml", "datastore-endpoint: first", "second", "/my data"},
		{DefaultFile + ".d/30.yaml.bak", "datastore-endpoint: ignored", "second", "/my data"},
		{DefaultFile + ".d/40.yaml", "datastore-endpoint:", "", "/my data"},
		{"/other.yaml", "data-dir: /other", "", "/my data"},
		{unit + ".d/1.conf", "ExecStart=\nExecStart=k3s server --config=/other.yaml $OPTS", "opts", "/other"},
		{unit + ".d/2.conf", "ExecStart=\nExecStart=k3s server --datastore-endpoint=p%%40${X}", "p%40y", "/no"},
	} {
		path := filepath.Join(root, step.path)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(step.text), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		if c, err := Load(root); err != nil || c.Endpoint != step.endpoint || c.DataDir != step.dataDir {
			t.Errorf("with %s: %+v, %v", step.path, c, err)
		}
	}
}
