package service

import (
	"bytes"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestProtectSecrets_RepairsOnlyWorldAccessibleSecrets(t *testing.T) {
	dir := t.TempDir()
	files := map[string]struct{ before, after fs.FileMode }{
		"secrets.json":              {0o644, 0o600},
		"tls/ca.key":                {0o777, 0o600},
		"clusters/1/tls/member.pem": {0o604, 0o600},
		"clients/k3s.key":           {0o640, 0o640},
		"clients/ca.crt":            {0o644, 0o644},
		"notes.txt":                 {0o644, 0o644},
	}
	for name, mode := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, mode.before); err != nil {
			t.Fatal(err)
		}
	}
	var log bytes.Buffer
	ProtectSecrets(dir, slog.New(slog.NewTextHandler(&log, nil)))
	for name, mode := range files {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode() != mode.after {
			t.Errorf("%s has mode %v, want %v", name, info.Mode(), mode.after)
		}
		if logged := strings.Contains(log.String(), name); logged != (mode.before != mode.after) {
			t.Errorf("%s logged: %v", name, logged)
		}
	}
}
