package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/process/optional"
	"kineshim/proto"
	"kineshim/restarts"
	"kineshim/status/alarm"
	"kineshim/testkit/testenv"
)

var partNames = []string{"alarms", "workloads", "backup", "package-check", "firewall-check", "route-check"}

// panicSites are functions that panic in the test's build, while a file with that name exists.
var panicSites = map[string]struct{ file, signature string }{
	"alarms":    {"status/alarm/notifier.go", "func (n *Notifier) step(ctx context.Context, now time.Time) {"},
	"workloads": {"workloads/manager.go", "func (m *Manager) situation() situation {"},
	"backup":    {"backup/manager.go", "func (m *Manager) plan(now time.Time) (*job, bool) {"},
	"package-check": {"databases/applications/packages.go",
		"func (p *Packages) check(ctx context.Context, known map[string]contents) {"},
	"firewall-check": {"status/firewall/firewall.go", "func (c *Checker) Run(ctx context.Context) {"},
	"route-check": {"status/routes/routes.go",
		"func check(self string, others map[string]netip.Addr) []health.Condition {"},

	// These run on the core's goroutines.
	"alarms-answer":    {"status/alarm/service.go", "func (s *Service) Answer() []byte {"},
	"backup-status":    {"backup/status.go", "func (m *Manager) Status() *pb.BackupStatus {"},
	"workloads-report": {"workloads/server.go", "in *pb.WorkloadsRequest) (*pb.WorkloadsReport, error) {"},
	"core": {"status/checks/certificates.go",
		"func Certificates(node string, all map[string]monitor.Certificate, now time.Time) health.Condition {"},
}

func injectedPanics() (all []cluster.Replacement) {
	const code = ` if _, err := injected.Stat(injected.Getenv("PANIC_DIR") + "/%s"); err == nil {
		panic("injected %[1]s")
	};`
	for name, site := range panicSites {
		all = append(all,
			cluster.Replacement{File: site.file, Old: "\nimport (\n", New: "\nimport (injected \"os\"\n"},
			cluster.Replacement{File: site.file, Old: site.signature, New: site.signature + fmt.Sprintf(code, name)})
	}
	return all
}

func TestInjectedPanics_MatchSources(t *testing.T) {
	_, err := cluster.Overlay("../..", t.TempDir(), append(injectedPanics(), fatalBugs...)...)
	must(t, err)
}

// crashRig is a cluster whose servers panic on request.
type crashRig struct {
	*rig
	mu sync.Mutex // guards alarms
	// alarms are the messages about a part that is left out.
	alarms []alarm.Message
}

func (r *crashRig) ServeHTTP(_ http.ResponseWriter, request *http.Request) {
	var m alarm.Message
	if json.NewDecoder(request.Body).Decode(&m) == nil && strings.Contains(m.Text, "runs without the part") {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.alarms = append(r.alarms, m)
	}
}

func newCrashRig(t *testing.T, more ...cluster.Replacement) (*crashRig, context.Context) {
	source, err := cluster.Source(t.Context())
	must(t, err)
	overlay, err := cluster.Overlay(source, t.TempDir(), append(injectedPanics(), more...)...)
	must(t, err)
	binaries, remove, err := cluster.BuildTemp(t.Context(), "-overlay", overlay)
	must(t, err)
	t.Cleanup(remove)

	r := &crashRig{}
	web := httptest.NewServer(r)
	t.Cleanup(web.Close)

	var ctx context.Context
	r.rig, ctx = ownCluster(t, func(o *cluster.Options) {
		o.Binaries.Kineshim, o.Extra = binaries.Kineshim, map[string]string{}
		for _, node := range cluster.Nodes {
			o.Extra[node] = fmt.Sprintf("alarms: {nobody_serves_after: 5s, webhooks: [{url: '%s'}]}\n", web.URL)
		}
		for _, node := range cluster.DataNodes {
			o.Extra[node] += fmt.Sprintf("applications: {listen: ['%s'], accept_plain_text: true}\n", testenv.Address(t))
		}
		o.Env = map[string][]string{cluster.A: {"PANIC_DIR=a/panics"}, cluster.B: {"PANIC_DIR=b/panics"}}
		o.OnDisk = true // a voter on tmpfs allows no restart
	})
	return r, ctx
}

// inject replaces the node's panics.
func (r *crashRig) inject(t *testing.T, node string, sites ...string) {
	dir := filepath.Join(r.DataDir(node), "panics")
	must(t, os.RemoveAll(dir))
	must(t, os.Mkdir(dir, 0o755))
	for _, site := range sites {
		must(t, os.WriteFile(filepath.Join(dir, site), nil, 0o644))
	}
}

// awaitLeftOut restarts the servers like systemd, until the node reports exactly these parts. It keeps
// sending a request to the workloads' handler.
func (r *crashRig) awaitLeftOut(ctx context.Context, t *testing.T, node string, parts ...string) {
	t.Helper()
	testenv.Within(t, armWithin, node+" leaves out the parts", func() error {
		must(t, r.StartAll(ctx))
		_ = r.shimctlCommand(ctx, node, "workloads").Run() // it fails in several ways

		st, err := r.Status(ctx, node)
		c := cluster.Condition(st, healthcode.PartLeftOut, node)
		isMissing := func(part string) bool { return !strings.Contains(strings.Join(c.Details, ""), `"`+part+`"`) }
		if err != nil || c.Status == health.Unknown || len(c.Details) != len(parts) || slices.ContainsFunc(parts, isMissing) {
			return fmt.Errorf("%s is %s: %q, %v; want %q", c.Key(), c.Status, c.Details, err, parts)
		}
		return nil
	})
}

// awaitAlarm waits for an alarm from one of the senders that has the text.
func (r *crashRig) awaitAlarm(t *testing.T, text string, senders ...string) {
	t.Helper()
	testenv.Within(t, armWithin, "the alarm arrives", func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, m := range r.alarms {
			if slices.Contains(senders, m.Node) && strings.Contains(m.Text, text) {
				return nil
			}
		}
		return fmt.Errorf("got %+v", r.alarms)
	})
}

func (r *crashRig) awaitCrash(t *testing.T, node string) {
	t.Helper()
	select {
	case <-r.Exited(node):
	case <-time.After(failoverWithin):
		t.Fatal(node, "hasn't crashed")
	}
}

// retrySoon restarts the server, with only so much left of the part's pause.
func (r *crashRig) retrySoon(ctx context.Context, t *testing.T, node, part string, left time.Duration) {
	must(t, r.Stop(ctx, node))
	path := filepath.Join(r.DataDir(node), optional.Dir, optional.HistoryFile)
	history, err := os.ReadFile(path)
	must(t, err)

	soon := time.Now().Add(left).Format(time.RFC3339)
	history = regexp.MustCompile(`("`+part+`":\{[^}]*"retryAt":")[^"]*`).ReplaceAll(history, []byte("${1}"+soon))
	must(t, os.WriteFile(path, history, 0o600))
	must(t, r.Start(ctx, node))
}

// followRemedy deletes the file that the status names, and restarts the server.
func (r *crashRig) followRemedy(ctx context.Context, t *testing.T, node string) {
	t.Helper()
	st, err := r.Status(ctx, node)
	must(t, err)
	remedy := strings.Join(cluster.Condition(st, healthcode.PartLeftOut, node).Remedy, "\n")
	match := regexp.MustCompile(`sudo rm (\S+) && sudo systemctl restart kineshim`).FindStringSubmatch(remedy)
	if match == nil {
		t.Fatalf("the remedy is %q", remedy)
	}

	must(t, os.Remove(match[1]))
	must(t, r.Stop(ctx, node))
	r.awaitLeftOut(ctx, t, node)
}

// allowsRestarts is what a rolling restart and the update window require.
func allowsRestarts(st *proto.StatusResponse) string {
	counts := func(c health.Condition) bool { return !restarts.Request{}.Ignores(c) }
	if report := proto.ReportOf(st.GetConditions()).Where(counts); !report.Healthy() {
		return fmt.Sprint(report.Problems().Keys(), report.Where(health.Condition.IsDoubtful).Keys())
	}
	return ""
}

func TestOptionalParts_CannotKeepTheDatastoreDown(t *testing.T) {
	testenv.Cluster(t, "cluster-test")
	if engine() == config.EngineKine {
		t.Skip("backups need the native engine")
	}
	t.Parallel()
	r, ctx := newCrashRig(t)
	const a, b = cluster.A, cluster.B

	t.Log("two panics of the core, and the watchdog's aborts, leave nothing out")
	for range 2 {
		r.inject(t, b, "core")
		r.awaitCrash(t, b)
		r.inject(t, b)
		r.awaitLeftOut(ctx, t, b)
	}
	for range 2 {
		must(t, r.Signal(b, "main", syscall.SIGABRT))
		r.awaitCrash(t, b)
		r.awaitLeftOut(ctx, t, b)
	}
	must(t, r.WaitArmed(ctx))

	setup := []string{"backup", "setup", filepath.Join(sharedDir(t), "backup"), "--same-disk", "--interval", "1s"}
	must(t, prints(r.shimctlCommand(ctx, a, setup...), 0))

	t.Log("status calls and handlers panic on one server, and another member sends the alarm")
	r.inject(t, a, "alarms-answer", "backup-status", "workloads-report")
	r.awaitLeftOut(ctx, t, a, "alarms", "backup", "workloads")
	r.awaitAlarm(t, "a runs without the part", b, cluster.Witness)
	must(t, r.WaitStatus(ctx, b, "a restart is allowed", allowsRestarts))

	r.create(t, a, "/backed-up")
	(&backedUp{rig: r.rig}).waitStored(t, b)

	t.Log("while that server is the primary, a full backup needs the advised switchover")
	r.requireSwitchoverRestoresBackups(ctx, t, a)

	t.Log("a retry starts a part in the running daemon, and the remedy all of them")
	r.inject(t, a)
	r.retrySoon(ctx, t, a, "alarms", 3*time.Second)
	testenv.Within(t, armWithin, "the alarms work again", func() error {
		return prints(r.shimctlCommand(ctx, a, "notify", "test"), 0, "webhook")
	})
	r.followRemedy(ctx, t, a)
	must(t, r.WaitArmed(ctx))

	t.Log("every part panics on both servers")
	r.create(t, a, "/before")
	for _, node := range cluster.DataNodes {
		r.inject(t, node, partNames...)
	}
	for _, node := range cluster.DataNodes {
		r.awaitLeftOut(ctx, t, node, partNames...)
	}
	must(t, r.WaitArmed(ctx))
	r.create(t, b, "/after")
	if !r.has(t, b, "/before") {
		t.Error("a key is lost")
	}

	r.requireCommandsWork(ctx, t, a)
	r.shutDown(ctx, t, "1h", "Both data nodes have stopped", a)
}

// requireSwitchoverRestoresBackups begins with a server that runs without backups.
func (r *crashRig) requireSwitchoverRestoresBackups(ctx context.Context, t *testing.T, crashed string) {
	intact := cluster.Other(crashed)
	must(t, r.WaitArmed(ctx))
	must(t, prints(r.shimctlCommand(ctx, intact, "database", "create", "wiki"), 0))
	must(t, r.Switchover(ctx, crashed))
	must(t, r.WaitArmed(ctx))

	testenv.Within(t, armWithin, "the refusal names the cause", func() error {
		return prints(r.shimctlCommand(ctx, intact, "backup", "now"), 1, `"backup" has crashed repeatedly on `+crashed)
	})

	var advice []string
	must(t, r.WaitStatus(ctx, intact, "a switchover is advised", func(st *proto.StatusResponse) string {
		remedy := strings.Join(cluster.Condition(st, healthcode.PartLeftOut, crashed).Remedy, "\n")
		if advice = regexp.MustCompile(`sudo shimctl (promote \S+)`).FindStringSubmatch(remedy); advice == nil {
			return remedy
		}
		return ""
	}))

	must(t, prints(r.shimctlCommand(ctx, intact, strings.Fields(advice[1])...), 0))
	must(t, prints(r.shimctlCommand(ctx, intact, "backup", "now"), 0, "wiki"))
}

func (r *crashRig) requireCommandsWork(ctx context.Context, t *testing.T, node string) {
	must(t, r.WaitStatus(ctx, node, "a restart is allowed", allowsRestarts))
	status, _ := r.shimctlCommand(ctx, node, "status").CombinedOutput()
	t.Logf("%s", status)

	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"status", 0, string(healthcode.PartLeftOut)},
		{"history", 0, "primary"},
		{"wait --for healthy --ignore-restart-needed", 0, "healthy"},
		{"notify test", 1, `the part "alarms" has crashed`},
		{"workloads", 5, `the part "workloads" has crashed`},
		{"maintenance start", 5, `the part "workloads" has crashed`},
		{"backup now", 1, `the part "backup" has crashed`},
	} {
		if err := prints(r.shimctlCommand(ctx, node, strings.Fields(c.args)...), c.code, c.want); err != nil {
			t.Errorf("shimctl %s: %v", c.args, err)
		}
	}
	r.reload(t, node, "nobody_serves_after: 5s", "nobody_serves_after: 6s", 0, "alarms")

	archive := filepath.Join(t.TempDir(), "report.tar.gz")
	must(t, prints(r.shimctlCommand(ctx, node, "report", "--config", r.configFile(node), archive), 0, "Wrote"))
	traces, err := exec.CommandContext(ctx, "tar", "-xzOf", archive, "--wildcards", "*/crashes.txt").Output()
	must(t, err)
	for _, part := range partNames {
		if !strings.Contains(string(traces), "== "+part+".txt\npanic: injected "+part) {
			t.Errorf("the report lacks the trace of %s:\n%s", part, traces)
		}
	}
}
