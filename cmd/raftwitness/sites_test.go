package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kineshim/enroll/sites"
	"kineshim/internal/config/reload"
	"kineshim/raftwitness/member"
	"kineshim/status/alarm"
	"kineshim/testkit/baresite"
	"kineshim/testkit/testenv"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// host is a witness's machine, with a webhook in its file.
type host struct {
	t                     *testing.T
	dir, dataDir          string
	listen, web, settings string
	// exited is closed when the service has returned exitCode.
	exited   chan struct{}
	exitCode int
	// onLog, if not nil, is called before the service continues from a log line.
	onLog func(line string)

	mu     sync.Mutex // guards the fields below
	log    strings.Builder
	alarms []alarm.Message
}

func newHost(t *testing.T) *host {
	dir, err := os.MkdirTemp("/var/tmp", "kineshim-sites-") // /tmp may be in memory, which isn't healthy
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	h := &host{
		t: t, dir: dir, dataDir: filepath.Join(dir, "data"), settings: filepath.Join(dir, "w.yaml"),
		listen: testenv.Address(t), web: testenv.Address(t),
	}

	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var m alarm.Message
		if json.NewDecoder(r.Body).Decode(&m) == nil {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.alarms = append(h.alarms, m)
		}
	}))
	t.Cleanup(hook.Close)

	text := fmt.Sprintf("node: w\ndata_dir: %s\nlisten: %s\nhttp_listen: %s\n"+
		"alarms: {nobody_serves_after: 5s, not_armed_after: 5s, webhooks: [{url: '%s'}]}\n",
		h.dataDir, h.listen, h.web, hook.URL)
	must(t, os.WriteFile(h.settings, []byte(text), 0o600))
	return h
}

func (h *host) Write(b []byte) (int, error) {
	if h.onLog != nil {
		h.onLog(string(b))
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	return h.log.Write(b)
}

func (h *host) logged() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.log.String()
}

// try returns an error unless the command exits with the code, and prints the text.
func (h *host) try(code int, text string, args ...string) error {
	var out strings.Builder
	got := run(h.t.Context(), append(args, "--config", h.settings), strings.NewReader(""), &out, &out)
	if got != code || !strings.Contains(out.String(), text) {
		return fmt.Errorf("%q: exit %d; want %d and %q in:\n%s", args, got, code, text, &out)
	}
	return nil
}

func (h *host) run(code int, text string, args ...string) {
	h.t.Helper()
	must(h.t, h.try(code, text, args...))
}

func (h *host) await(code int, text string, args ...string) {
	h.t.Helper()
	testenv.Within(h.t, time.Minute, "the status changes", func() error { return h.try(code, text, args...) })
}

func (h *host) newSite() *baresite.Site {
	s, err := baresite.New(h.dir, h.listen)
	must(h.t, err)
	h.t.Cleanup(func() { must(h.t, s.Stop()) })
	return s
}

func (h *host) join(name string) *baresite.Site {
	h.t.Helper()
	s := h.newSite()
	h.run(0, "joined", "join", "--site", name, s.Enrolment)
	return s
}

func (h *host) serve() {
	h.exited = make(chan struct{})
	go func() {
		defer close(h.exited)
		h.exitCode = run(h.t.Context(), []string{"--config", h.settings}, strings.NewReader(""), h, h)
	}()
	h.t.Cleanup(func() {
		<-h.exited
		if h.t.Failed() {
			h.t.Log(h.logged())
		}
	})
	h.await(0, "", "reload")
}

func (h *host) start(s *baresite.Site) {
	h.t.Helper()
	must(h.t, s.Start(h.t.Context()))
	h.await(0, "failover is armed", "status", "--check", "--site", s.ID)
}

func (h *host) get(path string) string {
	response, err := http.Get("http://" + h.web + path)
	must(h.t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	must(h.t, err)
	return string(body)
}

// damageLog overwrites all of the Raft log of a site's voter, in place.
func (h *host) damageLog(s *baresite.Site) {
	dir := filepath.Join(h.dataDir, s.ID)
	id, err := member.LoadIdentity(dir)
	must(h.t, err)
	f, err := os.OpenFile(filepath.Join(id.LogDir(dir, dir), "raft.db"), os.O_WRONLY, 0)
	must(h.t, err)
	defer f.Close()

	info, err := f.Stat()
	must(h.t, err)
	_, err = f.Write(make([]byte, info.Size()))
	must(h.t, err)
}

// awaitAlarms waits until the alarms of a kind about a site have had exactly these states.
func (h *host) awaitAlarms(site string, kind alarm.Kind, want ...string) {
	h.t.Helper()
	testenv.Within(h.t, time.Minute, "the host is notified", func() error {
		h.mu.Lock()
		defer h.mu.Unlock()

		var got []string
		for _, m := range h.alarms {
			if m.Site == site && m.Kind == kind && strings.HasPrefix(m.Text, site+": ") {
				got = append(got, m.State)
			}
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("%s, %s: got %q; want %q", site, kind, got, want)
		}
		return nil
	})
}

// requireOneStart fails if the site's voter was started again.
func (h *host) requireOneStart(s *baresite.Site) {
	h.t.Helper()
	starts := 0
	for line := range strings.Lines(h.logged()) {
		if strings.Contains(line, "voting in this cluster") && strings.Contains(line, s.ID) {
			starts++
		}
	}
	if starts != 1 {
		h.t.Errorf("the voter of %s was started or has failed %d times; want 1", s.ID, starts)
	}
}

func TestSites_FailAndRecoverIndependently(t *testing.T) {
	testenv.Slow(t, "runs three clusters of voters")
	h := newHost(t)
	steady := h.join("steady")
	h.serve()
	h.start(steady)
	damaged, offline := h.join("damaged"), h.join("offline")
	h.start(damaged)
	h.start(offline)

	metric := `raftwitness_site_info{cluster="` + steady.ID + `",site="steady"} 1`
	if !strings.Contains(h.get("/metrics"), metric) {
		t.Errorf("the metrics lack %s", metric)
	}

	h.damageLog(damaged)
	h.await(exitNotServing, "This witness does not vote", "status", "--check")
	h.run(exitNotServing, "shimctl witness replace", "status", "--site", "damaged")
	h.run(0, "warning: not voting in damaged", "reload")
	h.run(1, "shimctl witness replace", "join", damaged.Enrolment)
	must(t, offline.Stop())
	h.awaitAlarms("damaged", alarm.NotArmed, "wrong")
	h.awaitAlarms("offline", alarm.NobodyServes, "wrong")

	// The remedy keeps the name. A healthy voter can be replaced too.
	h.start(offline)
	for _, s := range []*baresite.Site{damaged, offline} {
		must(t, s.ReplaceWitness(t.Context()))
		h.run(0, "joined", "join", s.Enrolment)
	}
	h.await(0, "damaged", "status", "--check")
	h.awaitAlarms("damaged", alarm.NotArmed, "wrong", "well")
	h.awaitAlarms("offline", alarm.NobodyServes, "wrong", "well")

	testenv.Until(t, "the servers reach the new voter", damaged.ReachesWitness)
	h.run(0, "has left", "leave", "damaged", "--yes")
	testenv.Until(t, "the servers miss the voter", func() bool { return !damaged.ReachesWitness() })
	h.await(0, "", "status", "--check")
	h.requireOneStart(steady)
}

func TestSites_DamageOfTheOnlyOneEndsTheProcess(t *testing.T) {
	testenv.Slow(t, "waits for a check of the Raft log")
	h := newHost(t)
	only := h.join("only")
	h.join("former")
	h.serve()
	h.run(0, "has left", "leave", "former", "--yes")

	h.damageLog(only)
	h.awaitFailure()
}

func TestSites_LeavingAllButADamagedOneEndsTheProcess(t *testing.T) {
	h := newHost(t)
	h.damageIdentity(h.join("damaged").ID)
	h.join("healthy")
	h.serve()

	h.run(0, "has left", "leave", "healthy", "--yes")
	h.awaitFailure()
}

func TestSites_LeaveIsRefusedWhileVotersStart(t *testing.T) {
	h := newHost(t)
	first := h.join("first")
	h.join("second")

	refused := make(chan error, 1)
	h.onLog = func(line string) {
		if strings.Contains(line, "voting in this cluster") && strings.Contains(line, first.ID) {
			refused <- h.try(1, "nothing was changed", "leave", "first", "--yes")
		}
	}
	h.serve()
	must(t, <-refused)
	h.run(0, "has left", "leave", "first", "--yes")
}

func (h *host) damageIdentity(cluster string) (path string) {
	path = filepath.Join(h.dataDir, cluster, "identity.json")
	must(h.t, os.WriteFile(path, []byte("{"), 0o600))
	return path
}

func (h *host) awaitFailure() {
	t := h.t
	t.Helper()
	select {
	case <-h.exited:
	case <-time.After(time.Minute):
		t.Fatal("the witness is still running")
	}
	if h.exitCode != 1 || !strings.Contains(h.logged(), "shimctl witness replace") {
		t.Errorf("exit %d; want 1, and the remedy", h.exitCode)
	}
}

func TestSites_ServiceFollowsRandomCommands(t *testing.T) {
	testenv.Slow(t, "starts dozens of voters")
	h := newHost(t)
	steady := h.join("steady")
	h.serve()

	rng := rand.New(rand.NewPCG(1, 0))
	names := []string{"shop 1", `<b>"Zürich"\`, "../up", "東京"}
	joined := map[string]string{"steady": steady.ID}
	for step := range 60 {
		name, other := names[rng.IntN(len(names))], names[rng.IntN(len(names))]
		id := joined[name]

		switch choice := rng.IntN(4); {
		case id == "":
			h.run(1, "has no site", "leave", name, "--yes")
			joined[name] = h.join(name).ID
		case choice == 0:
			h.run(1, "already has this name", "join", "--site", strings.ToUpper(name), h.newSite().Enrolment)
		case choice == 1 && joined[other] == "":
			h.run(0, "", "rename", name, other)
			joined[other] = id
			delete(joined, name)
		default:
			if dir := filepath.Join(h.dataDir, id); choice == 2 { // an earlier attempt was killed
				must(t, os.Rename(dir, dir+sites.LeavingSuffix))
			}
			h.run(0, "has left", "leave", name, "--yes")
			delete(joined, name)
		}

		var got struct {
			Voters []struct{ Cluster, Site, Broken string }
		}
		must(t, json.Unmarshal([]byte(h.get("/healthz")), &got))
		stored, err := sites.List(h.dataDir)
		must(t, err)
		agrees := len(got.Voters) == len(joined) && len(stored) == len(joined)
		for _, v := range got.Voters {
			agrees = agrees && joined[v.Site] == v.Cluster && v.Broken == ""
		}
		if !agrees {
			t.Fatalf("step %d: running %v, stored %v; want %v", step, got.Voters, stored, joined)
		}
	}
	h.requireOneStart(steady)
}

func TestSites_RefusedCommandsChangeNothing(t *testing.T) {
	h := newHost(t)
	h.join("first")
	h.run(1, "is the only site", "leave", "first", "--yes")
	second := h.join("second")
	before, err := sites.List(h.dataDir)
	must(t, err)

	h.run(1, "--yes", "leave", "first")
	h.run(2, "unknown flag: --dry-run", "leave", "first", "--yes", "--dry-run")
	h.run(0, "", "leave", "first", "--yes", "--check")
	h.run(1, "has no site", "leave", "", "--yes")
	h.run(1, "already has this name", "rename", "first", "Second")
	for _, name := range []string{" x", "a\nb", "\x1b[2J", "\xff", "a\u202eb", strings.Repeat("x", 41), second.ID} {
		h.run(1, "a site's name must", "rename", "first", name)
		h.run(1, "a site's name must", "join", "--site", name, h.newSite().Enrolment)
	}

	// A service that hangs up may not have stopped the voter.
	socket, err := net.Listen("unix", filepath.Join(h.dataDir, reload.SocketName))
	must(t, err)
	defer socket.Close()
	go func() {
		if c, err := socket.Accept(); err == nil {
			io.CopyN(io.Discard, c, int64(len("reload\n")))
			c.Close()
		}
	}()
	h.run(1, "nothing was changed", "leave", "first", "--yes")

	if after, err := sites.List(h.dataDir); err != nil || !slices.Equal(before, after) {
		t.Errorf("List() = %v, %v; want %v", after, err, before)
	}
}
