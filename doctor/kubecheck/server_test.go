package kubecheck

import (
	"path/filepath"
	"strings"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/internal/config"
)

// newServer returns a server without files, with the test configuration plus extra YAML.
func newServer(t *testing.T, more ...string) Server {
	t.Helper()
	dir := t.TempDir()
	path := doctortest.WriteFile(t, filepath.Join(dir, "kineshim.yaml"), doctortest.Config(dir)+strings.Join(more, "\n"))
	cfg, err := config.LoadNode(path)
	if err != nil {
		t.Fatal(err)
	}
	return Server{Config: cfg, Root: t.TempDir()}
}
