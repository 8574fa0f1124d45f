// Package layering tests which packages may depend on which.
package layering

import (
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"kineshim/testkit/testenv"
)

// root is the module's directory.
const root = "../../.."

// goList returns a line with the path, the imports and all dependencies of each package, separated
// by tabs. It runs only once, because loading the packages takes a while.
var goList = sync.OnceValues(func() ([]byte, error) {
	if err := testenv.DependOn(root); err != nil {
		return nil, err
	}
	const format = "{{.ImportPath}}\t{{join .Imports ` `}}\t{{join .Deps ` `}}"
	return exec.Command("go", "list", "-buildvcs=false", "-f", format, root+"/...").Output()
})

// listPackages returns a field of go list, "Imports" or "Deps", for each package below the folders.
func listPackages(t *testing.T, field string, folders ...string) map[string][]string {
	t.Helper()
	out, err := goList()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	column := map[string]int{"Imports": 1, "Deps": 2}[field]

	packages := map[string][]string{}
	for _, folder := range folders {
		found := false
		for line := range strings.Lines(string(out)) {
			columns := strings.Split(line, "\t")
			if isWithin(columns[0], folder) {
				packages[columns[0]], found = strings.Fields(columns[column]), true
			}
		}
		if !found {
			t.Fatalf("the folder %s has no packages", folder)
		}
	}
	return packages
}

// dependencies returns all packages that a package of this module depends on. The pattern may end
// in "/...".
func dependencies(t *testing.T, pattern string) (all []string) {
	t.Helper()
	folder, isTree := strings.CutSuffix(pattern, "/...")
	for pkg, deps := range listPackages(t, "Deps", folder) {
		if isTree || pkg == "kineshim/"+folder {
			all = append(all, deps...)
		}
	}
	if len(all) == 0 {
		t.Fatalf("go list names no dependency of %s", pattern)
	}

	slices.Sort(all)
	return slices.Compact(all)
}

// isWithin reports whether an import path is in one of this module's folders.
func isWithin(pkg string, folders ...string) bool {
	return slices.ContainsFunc(folders, func(folder string) bool {
		return strings.HasPrefix(pkg+"/", "kineshim/"+folder+"/")
	})
}

// forAll are small and depend only on each other, so any package may use them.
var forAll = []string{
	"kineshim/internal/fsutil", "kineshim/internal/cli/textinput", "kineshim/internal/process/loglimit",
	"kineshim/internal/netio/connlimit", "kineshim/internal/timers", "kineshim/internal/netio/rawio",
	"kineshim/internal/netio/accept", "kineshim/internal/health", "kineshim/internal/netio/tickle",
	"kineshim/internal/bytesize", "kineshim/internal/process/pgenv", "kineshim/internal/cli/abridge",
	"kineshim/internal/health/healthcode", "kineshim/internal/health/observed",
}

// These packages may not depend on each other: the witness stays small, and the package that
// decides has no effects.
func TestDependencies_PointOneWay(t *testing.T) {
	for pkg, forbidden := range map[string][]string{
		"cmd/raftwitness": {"github.com/jackc/", "go.etcd.io/etcd/", "google.golang.org/grpc",
			"github.com/k3s-io/", "github.com/vishvananda/", "github.com/prometheus/", "kineshim/proto",
			"kineshim/status/monitor/nodemetrics", "kineshim/workloads", "k8s.io/"},
		"backup/...": {"kineshim/failover", "kineshim/raftwitness", "kineshim/node", "kineshim/workloads",
			"kineshim/volumes", "kineshim/postgres", "kineshim/databases", "kineshim/vip"},
		"workloads/rules": {"kineshim/", "k8s.io/client-go/"},
		// Only shimctl reads other databases, and volumes.
		"cmd/kineshim":     {"modernc.org/", "github.com/go-sql-driver/", "kineshim/volumes/"},
		"raftwitness":      {"kineshim/proto", "kineshim/internal/config"},
		"failover":         {"go.etcd.io/etcd/", "github.com/k3s-io/", "github.com/hashicorp/raft"},
		"kineshim":         {"github.com/hashicorp/raft"},
		"vip":              {"kineshim/"},
		"vip/apibalancer":  {"kineshim/"},
		"postgres/pgproxy": {"kineshim/failover", "kineshim/postgres", "kineshim/internal/config"},
		"failover/decide": {"context", "log", "log/slog", "net", "kineshim/postgres",
			"kineshim/proto"},
		"kineshim/auth":              {"kineshim/"},
		"internal/record":            {"context", "log", "log/slog", "net", "github.com/"},
		"status/monitor":             {"kineshim/", "github.com/", "google.golang.org/"},
		"status/monitor/nodemetrics": {"kineshim/proto"},
		"internal/health":            {"context", "log", "log/slog", "net", "kineshim/", "github.com/"},
		"internal/netio/pgwire":      {"kineshim/"},
		"internal/netio/sharedport":  {"kineshim/"},
		"internal/pki/tlsfiles":      {"kineshim/", "github.com/", "google.golang.org/"},
		"internal/pki":               {"kineshim/", "google.golang.org/"},
		"internal/process/loglimit":  {"context", "log", "log/slog", "net", "os", "kineshim/", "github.com/"},
		"internal/cli/abridge":       {"context", "log", "log/slog", "net", "kineshim/", "github.com/"},
		"internal/timers":            {"kineshim/", "github.com/", "google.golang.org/"},
		"internal/netio/rawio":       {"kineshim/", "github.com/", "google.golang.org/"},
		"internal/netio/accept":      {"kineshim/", "github.com/", "google.golang.org/"},
		"internal/netio/connlimit":   {"kineshim/", "github.com/", "google.golang.org/"},
	} {
		deps := dependencies(t, pkg)
		if len(deps) < 3 {
			t.Errorf("%s: go list names only %v", pkg, deps)
		}
		for _, dep := range deps {
			if slices.Contains(forAll, dep) {
				continue
			}
			for _, f := range forbidden {
				exact := !strings.ContainsAny(f, "/.") // of the standard library
				if dep == f || !exact && strings.HasPrefix(dep, f) || strings.HasPrefix(dep, f+"/") && !exact {
					t.Errorf("%s links %s", pkg, dep)
				}
			}
		}
	}
}

// Failover must not depend on what operators are shown.
func TestFailoverRules_DoNotReadHealthReport(t *testing.T) {
	if slices.Contains(dependencies(t, "failover/decide"), "kineshim/internal/health") {
		t.Error("failover/decide links internal/health")
	}
}

// Engines implement package engine. They know nothing of the endpoint that calls them.
func TestEngines_DoNotImportEndpoint(t *testing.T) {
	for _, pkg := range []string{"kineshim/engine", "kineshim/native/...", "kineshim/kine"} {
		if slices.Contains(dependencies(t, pkg), "kineshim/kineshim") {
			t.Errorf("%s imports the endpoint", pkg)
		}
	}
}

// These parts don't import one another, or any feature that builds on them: node/ and cmd/ connect them.
// What they share is below internal/. Tests may import anything.
func TestParts_ImportOnlyWhatIsBelowThem(t *testing.T) {
	for part, allowed := range map[string][]string{
		"internal":    nil,
		"raftwitness": nil,
		"postgres":    nil,
		"vip":         nil,
		"k3s":         nil,
		"kineshim":    {"k3s"},
		"workloads":   {"k3s"},
		"failover":    {"postgres"},
	} {
		allowed = append(allowed, part, "internal", "proto", "testkit")
		for pkg, imports := range listPackages(t, "Imports", part) {
			for _, i := range imports {
				if strings.HasPrefix(i, "kineshim/") && !isWithin(i, allowed...) {
					t.Errorf("%s imports %s", pkg, i)
				}
			}
		}
	}
}

func TestFeatures_DoNotImportTheWiring(t *testing.T) {
	for pkg, imports := range listPackages(t, "Imports", slices.Concat(core, optional, []string{"enroll"})...) {
		for _, i := range imports {
			if isWithin(i, "node", "cmd") {
				t.Errorf("%s imports %s: declare an interface for what it needs", pkg, i)
			}
		}
	}
}
