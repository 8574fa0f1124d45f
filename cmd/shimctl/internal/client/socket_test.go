package client

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestConfiguredSocket(t *testing.T) {
	for name, c := range map[string]struct {
		config, sockets, want string
		wantErr               bool
	}{
		"no file":           {want: "default.sock"},
		"data_dir":          {config: "data_dir: DIR/", want: "control.sock"},
		"control_socket":    {config: "data_dir: DIR\ncontrol_socket: DIR/own.sock", want: "own.sock"},
		"an unknown key":    {config: "nodes: x\ndata_dir: DIR", want: "control.sock"},
		"a leftover socket": {config: "data_dir: DIR", sockets: "default.sock control.sock", want: "control.sock"},
		"before a restart":  {config: "data_dir: DIR", sockets: "default.sock", want: "default.sock"},
		"a relative path":   {config: "data_dir: data", want: "default.sock", wantErr: true},
		"invalid YAML":      {config: "{", want: "default.sock", wantErr: true},
	} {
		dir := t.TempDir()
		files := strings.Fields(c.sockets) // their type and content don't matter
		if c.config != "" {
			files = append(files, "kineshim.yaml")
		}
		text := strings.ReplaceAll(c.config, "DIR", dir)
		for _, file := range files {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		got, err := configuredSocket(filepath.Join(dir, "kineshim.yaml"), filepath.Join(dir, "default.sock"))
		if want := filepath.Join(dir, c.want); got != want || (err != nil) != c.wantErr {
			t.Errorf("%s: got %s, %v; want %s, and an error: %v", name, got, err, want, c.wantErr)
		}
	}
}
