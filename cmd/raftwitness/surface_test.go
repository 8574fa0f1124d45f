package main

import (
	"context"
	"fmt"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/internal/config"
	"kineshim/status/monitor"
	"kineshim/status/statuspage"
	"kineshim/testkit/surface"
)

func TestReleasesAreKept(t *testing.T) {
	surface.Manual.Check(t, "raftwitness",
		surface.CommandLine(new(options).rootCommand()),
		exitCode("done", "--version"),
		exitCode("an error", "--config", filepath.Join(t.TempDir(), "none.yaml")),
		exitCode("called wrongly", "--nonsense"),
		statusExitCodes(t),
		surface.YAML[config.Witness]("raftwitness.yaml"),
		surface.Pages(t, "http_listen", monitor.WitnessPages(func() monitor.Witness { return monitor.Witness{} })),
		surface.JSON[monitor.Witness]("http_listen answers"),
		surface.Metrics(monitor.WitnessMetrics()),
	)
}

func exitCode(when string, args ...string) []string {
	return surface.Exit(when, run(context.Background(), args, strings.NewReader(""), io.Discard, io.Discard))
}

// statusExitCodes runs raftwitness status against a status page in each state, and then without it.
func statusExitCodes(t *testing.T) (items []string) {
	var view statuspage.View
	page := &statuspage.Page{View: func() statuspage.View { return view }}
	server := httptest.NewServer(page.Handler(t.Context()))
	defer server.Close()
	dir := t.TempDir()
	path := filepath.Join(dir, "raftwitness.yaml")
	text := fmt.Sprintf("node: witness\ndata_dir: %s\nlisten: 127.0.0.1:2384\nhttp_listen: %s\n",
		dir, server.Listener.Addr())
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for when, c := range map[string]statuspage.Cluster{
		"failover is armed":            clusterWith("home", true, true),
		"failover is not armed":        clusterWith("home", true, false),
		"the datastore is unavailable": clusterWith("home", false, false),
	} {
		view.Clusters = []statuspage.Cluster{c}
		items = append(items, exitCode("status, "+when, "status", "--config", path)...)
	}
	server.Close()
	return append(items, exitCode("status, the witness is down", "status", "--config", path)...)
}
