package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kineshim/integration/harness/cluster"
)

func TestPhases_ReadUpToFirstGateAfterFault(t *testing.T) {
	fault := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	path := filepath.Join(t.TempDir(), "log")
	log := `not JSON
{"time":"2026-01-02T03:04:04.9Z","phase":"elected"}
{"time":"2026-01-02T03:04:05.1Z","phase":"detected"}
{"time":"2026-01-02T03:04:05.2Z","phase":"detected"}
{"time":"2026-01-02T03:04:05.3Z","phase":"elected"}
{"time":"2026-01-02T03:04:05.4Z","phase":"elected"}
{"time":"2026-01-02T03:04:05.5Z","msg":"something else"}
{"time":"2026-01-02T03:04:05.6Z","phase":"gate_open"}
{"time":"2026-01-02T03:04:05.7Z","phase":"promoted"}
`
	if err := os.WriteFile(path, []byte(log), 0o600); err != nil {
		t.Fatal(err)
	}
	want := map[string]float64{"detected": 100, "elected": 400, "gate_open": 600}
	if d := cmp.Diff(want, untilGate(cluster.ReadPhases(path, fault), fault)); d != "" {
		t.Error(d)
	}
}

func TestPhases_PrintedInOrderReached(t *testing.T) {
	results := []roundResult{{PhasesMS: map[string]float64{"promoted": 30, "detected": 10, "drained": 20}},
		{PhasesMS: map[string]float64{"promoted": 40, "gate_open": 40}}}
	if d := cmp.Diff([]string{"detected", "drained", "promoted", "gate_open"}, phasesOf(results)); d != "" {
		t.Error(d)
	}
}
