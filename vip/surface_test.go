package vip

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/testkit/surface"
)

func TestReleasesAreKept(t *testing.T) {
	var names []string
	for _, v := range new(hook).environment(hookEvent{}, 1) {
		name, _, _ := strings.Cut(v, "=")
		names = append(names, "environment "+name)
	}
	surface.Manual.Check(t, "hook", names, surface.Inherited(t, func() string { return hookEnvironment(t) }))
}

// hookEnvironment returns what env prints in a hook.
func hookEnvironment(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "env")
	h := newHook(&Config{}, VIP{Hook: []string{"/bin/sh", "-c", `env >"$0"`, path}}, slog.New(slog.DiscardHandler))
	h.attempt(t.Context(), hookEvent{}, 1)

	printed, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(printed)
}
