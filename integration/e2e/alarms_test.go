package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/status/alarm"
	"kineshim/testkit/testenv"
)

// alertReceiver receives the alerts of all three members.
type alertReceiver struct {
	mu  sync.Mutex // guards got
	got []string
}

func (p *alertReceiver) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var m alarm.Message
	err := json.NewDecoder(r.Body).Decode(&m)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.got = append(p.got, fmt.Sprintf("%s tells %s %s", m.Node, m.Kind, m.State))
	if err != nil || m.Text == "" {
		p.got = append(p.got, fmt.Sprintf("%+v, %v", m, err))
	}
}

// longEnough is how long another member would need to repeat a message.
const longEnough = 5 * time.Second

// expect waits for one message, and then long enough to be sure that no other follows.
func (p *alertReceiver) expect(t *testing.T, want string, alone time.Duration) {
	t.Helper()
	read := func() []string {
		p.mu.Lock()
		defer p.mu.Unlock()
		return slices.Clone(p.got)
	}
	for end := time.Now().Add(failoverWithin); len(read()) == 0 && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
	}
	time.Sleep(alone)
	if got := read(); len(got) != 1 || got[0] != want {
		t.Fatalf("got %q, want one message: %q", got, want)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.got = nil
}

// All members have the same alarms, and each is sent once.
func TestAlarms_AreSentOnce(t *testing.T) {
	testenv.Cluster(t, "cluster-test")
	t.Parallel()
	var p alertReceiver
	web := httptest.NewServer(&p)
	defer web.Close()
	var d deadMansSwitch
	heartbeats := httptest.NewServer(&d)
	defer heartbeats.Close()
	r, ctx := ownCluster(t, func(o *cluster.Options) {
		o.Extra = map[string]string{}
		for _, node := range cluster.Nodes {
			o.Extra[node] = fmt.Sprintf("alarms: {nobody_serves_after: 5s, webhooks: [{url: '%s'}], "+
				"heartbeat: {url: '%s/sesame-%s', interval: 1s}}\n", web.URL, heartbeats.URL, node)
		}
	})
	for node, command := range map[string][]string{
		"a": {shared.binaries.Shimctl, "--socket", r.SocketPath(cluster.A), "notify", "test"},
		"w": {shared.binaries.Raftwitness, "notify-test", "--config", filepath.Join(r.Dir(), "w.yaml")},
	} {
		out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput()
		if err != nil || !strings.HasPrefix(string(out), "ok    webhook\nok    heartbeat\n") {
			t.Errorf("%q: %v, %s", command, err, out)
		}
		p.expect(t, node+" tells test news", 0)
	}
	d.expired.Store(true)
	must(t, r.Switchover(ctx, cluster.B)) // which needs no alert
	must(t, r.WaitArmed(ctx))
	dead := r.primary(t)
	left := cluster.Other(dead)
	must(t, r.Kill(dead))
	p.expect(t, left+" tells failed_over news", longEnough)
	expectFailingHeartbeats(ctx, t, r.Cluster, left)
	must(t, r.Kill(left))
	d.expired.Store(false)
	p.expect(t, "w tells nobody_serves wrong", longEnough)
	if silence := d.silence(); silence < longEnough {
		t.Errorf("a heartbeat arrived %v ago, while the datastore was unavailable", silence)
	}
	must(t, r.StartAll(ctx))
	p.expect(t, "w tells nobody_serves well", longEnough)
	if silence := d.silence(); silence > longEnough {
		t.Errorf("no heartbeat for %v, although the datastore is available again", silence)
	}
	if out := witnessStatus(ctx, r.Cluster, "--wide"); strings.Contains(out, "alarm delivery") {
		t.Errorf("the failure was not cleared:\n%s", out)
	}
	// It was off throughout, and only the witness saw the outage.
	history, err := exec.CommandContext(ctx, shared.binaries.Shimctl, "--socket", r.SocketPath(dead), "history").Output()
	must(t, err)
	t.Logf("%s", history)
	for _, want := range []string{
		"fault: " + dead + " was unreachable", "action: " + left + " became the primary", "down: the datastore, for",
	} {
		if !strings.Contains(string(history), want) {
			t.Errorf("the history lacks %q", want)
		}
	}
}

// deadMansSwitch receives the heartbeats of all members.
type deadMansSwitch struct {
	expired atomic.Bool
	last    atomic.Pointer[time.Time]
}

func (d *deadMansSwitch) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.last.Store(new(time.Now()))
	if d.expired.Load() {
		http.Error(w, "no access to "+r.URL.Path, http.StatusUnauthorized)
	}
}

func (d *deadMansSwitch) silence() time.Duration { return time.Since(*d.last.Load()) }

func witnessStatus(ctx context.Context, c *cluster.Cluster, flags ...string) string {
	args := append([]string{"status", "--config", filepath.Join(c.Dir(), "w.yaml")}, flags...)
	status := exec.CommandContext(ctx, shared.binaries.Raftwitness, args...)
	out, _ := status.CombinedOutput() // the exit code reflects the cluster's state
	return string(out)
}

// expectFailingHeartbeats checks each place that shows the failures of a data node and the witness.
func expectFailingHeartbeats(ctx context.Context, t *testing.T, c *cluster.Cluster, node string) {
	t.Helper()
	must(t, c.WaitStatus(ctx, node, "two alarm failures", func(st *proto.StatusResponse) string {
		if f := st.GetAlarmFailures(); len(f) != 2 || f[0].GetNode() != node || f[1].GetNode() != cluster.Witness {
			return fmt.Sprint("failures: ", f)
		}
		return ""
	}))
	status, _ := exec.CommandContext(ctx, shared.binaries.Shimctl, "--socket", c.SocketPath(node), "status").Output()
	metrics := func(node string) string {
		response, err := http.Get(c.HTTPURL(node) + "/metrics")
		must(t, err)
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		must(t, err)
		return string(body)
	}
	for _, shown := range []struct{ text, want string }{
		{string(status), "alarm delivery from w by heartbeat .*401 Unauthorized"},
		{witnessStatus(ctx, c), "alarm delivery from w by heartbeat .*401 Unauthorized"},
		{metrics(node), `kineshim_alarm_delivery_failing\{channel="heartbeat"\} 1`},
		{metrics(cluster.Witness), `raftwitness_alarm_delivery_failing\{.*channel="heartbeat"\} 1`},
	} {
		if !regexp.MustCompile(shown.want).MatchString(shown.text) || strings.Contains(shown.text, "sesame") {
			t.Errorf("want %s, and no secret, in\n%s", shown.want, shown.text)
		}
	}
}
