package main

import (
	"path/filepath"
	"testing"
)

func TestAgent_RefusesServerOption(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.yaml")
	t.Setenv("K3S_CONFIG_FILE", file)
	if err := writeFile(file, []byte("snapshotter: native\ndisable: [traefik]\n")); err != nil {
		t.Fatal(err)
	}

	const want = "flag provided but not defined: -disable"
	if err := runAgent(t.Context(), []string{"--disable-apiserver-lb"}); err == nil || err.Error() != want {
		t.Errorf("runAgent() = %v; want %s", err, want)
	}
}
