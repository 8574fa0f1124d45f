package main

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/internal/version"
)

func TestCommandLine_ExitCodesAndValidation(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	enrolled(t, "w.json", 2)
	head := "node: w\ndata_dir: " + dir + "/data\nlisten: 127.0.0.1:2384\n"
	for name, more := range map[string]string{
		"good": "", "typo": "http_listen: 127.0.0,1:8008\n", "foreign": "http_listen: 203.0.113.77:8008\n",
		"command": "alarms: {command: [/none/notify]}\n", "empty": "page:\n  password_file:\n",
	} {
		if err := os.WriteFile(name, []byte(head+more), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{"--config good --check", 0, "is valid"},
		{"reload --config=good --check", 0, "is valid"},
		{"status --config=good --check", 1, "set http_listen"},
		{"join w.json --config good --check", 0, "is valid"},
		{"--config good --check join", 0, "is valid"},
		{"--config good --check --name x", 2, "unknown flag: --name"},
		{"--help", 0, "notify-test"},
		{"join -h", 0, "--advertise address"},
		{"join --version", 0, version.Version},
		{"", 2, "--config is missing"},
		{"status more", 2, "more"},
		{"--config typo --check", 1, "is neither an IP address"},
		{"--config foreign --check", 1, "not an address of this machine"},
		{"--config command --check", 1, "alarms.command: open /none/notify"},
		{"--config empty --check", 1, "page.password_file: is empty"},
		{"join --config command w.json", 1, "alarms.command: open /none/notify"},
		{"join --config empty", 1, "page.password_file: is empty"},
		{"join --config /dev/zero", 1, "larger than 1 MiB"},
	} {
		var out bytes.Buffer
		code := run(t.Context(), strings.Fields(c.line), strings.NewReader(""), &out, &out)
		if code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%q: exit %d, %s\nwant exit %d and %q", c.line, code, &out, c.code, c.want)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "data")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the data directory was created: %v", err)
	}
}

func TestServe_OnlyWarnsAboutNewChecks(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "w.yaml")
	text := "node: w\ndata_dir: " + dir + "\nlisten: 127.83.1.7:23841\n" +
		"alarms: {command: [/none/notify], not_armed_after: 1.500s}\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	var out bytes.Buffer
	run(stopped, []string{"--config", path}, strings.NewReader(""), &out, &out)
	warnings := strings.Count(out.String(), "configuration problem; continuing")
	if warnings != 2 || strings.Contains(out.String(), path+":") {
		t.Errorf("want two warnings and no error about the file:\n%s", &out)
	}
}
