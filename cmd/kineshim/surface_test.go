package main

import (
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"testing"

	"google.golang.org/grpc"

	"kineshim/internal/config"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/pki"
	"kineshim/kineshim"
	"kineshim/kineshim/kine"
	"kineshim/kineshim/native"
	"kineshim/node/etcdcluster"
	"kineshim/postgres"
	"kineshim/raftwitness/join"
	"kineshim/status/monitor"
	"kineshim/status/monitor/nodemetrics"
	"kineshim/testkit/surface"
)

func TestReleasesAreKept(t *testing.T) {
	metrics := nodemetrics.New(func() nodemetrics.Sample { return nodemetrics.Sample{} }).Handler()
	exitCodes, files := exitCodesAndFiles(t)

	surface.Manual.Check(t, "kineshim",
		surface.CommandLine(new(options).rootCommand()),
		exitCodes,
		surface.YAML[config.Node]("kineshim.yaml"),
		surface.Pages(t, "http_listen", monitor.NodePages(func() monitor.Health { return monitor.Health{} }, metrics)),
		surface.JSON[monitor.Health]("http_listen answers"),
		surface.Metrics(nodemetrics.Metrics()),
		libraryMetrics(metrics),
		etcdAPI(t, metrics),
	)
	surface.Stored.Check(t, "kineshim",
		files,
		surface.JSON[postgres.Secrets]("secrets.json"),
		surface.JSON[etcdcluster.PeerClients](etcdcluster.PeerClientsFile),
		surface.JSON[hostcache.File](hostcache.FileName),
		surface.JSON[join.Bootstrap]("founding.json"),
		surface.JSON[pki.OperatorCredentials]("credentials of an operator"),
	)
	surface.Wire.Check(t, "kineshim",
		surface.JSON[join.Request]("join asks"),
		surface.JSON[join.Answer]("join is told"),
	)
}

// exitCodesAndFiles returns the exit codes of init, and the files of the node that it has enrolled.
func exitCodesAndFiles(t *testing.T) (exitCodes, files []string) {
	path, dir := writeConfig(t, "a", "")
	done, _ := call("init", "--config", path, "--enrolments", t.TempDir())
	failed, _ := call("init", "--config", path, "--enrolments", t.TempDir())
	wrong, _ := call("--nonsense")
	for when, code := range map[string]int{"done": done, "an error": failed, "called wrongly": wrong} {
		exitCodes = append(exitCodes, surface.Exit(when, code)...)
	}

	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files = append(files, "data_dir has "+path[len(dir)+1:])
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return exitCodes, files
}

var typeForm = regexp.MustCompile(`(?m)^# TYPE ((?:go|process)_\w+) (\w+)$`)

// libraryMetrics are client_golang's own.
func libraryMetrics(metrics http.Handler) (items []string) {
	w := httptest.NewRecorder()
	metrics.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, found := range typeForm.FindAllStringSubmatch(w.Body.String(), -1) {
		items = append(items, "metric "+found[1]+": "+found[2])
	}
	return items
}

// unserved is the gate and router of an endpoint that has no primary.
type unserved struct{ kineshim.Gate }

func (unserved) Route() kineshim.Route { return kineshim.Route{} }

// etcdAPI is what clients of etcd find at client_listen.
func etcdAPI(t *testing.T, metrics http.Handler) (items []string) {
	e, err := kineshim.New(kineshim.Options{Node: "a", Gate: unserved{}, Router: unserved{},
		MaxWait: -1, Engine: kine.StartUnlessProtected, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	e.Register(s)
	for service, info := range s.GetServiceInfo() {
		for _, m := range info.Methods {
			items = append(items, "client_listen "+service+"/"+m.Name)
		}
	}
	pages, err := e.Pages(native.Versions(), metrics)
	if err != nil {
		t.Fatal(err)
	}
	return append(items, surface.Pages(t, "client_listen", pages)...)
}
