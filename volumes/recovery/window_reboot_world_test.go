package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"kineshim/internal/config"
	"kineshim/k3s/k3sdata"
	"kineshim/restarts"
	"kineshim/workloads"
	"kineshim/workloads/identity"
	"kineshim/workloads/rules"
)

const (
	nightTick = 5 * time.Second
	// drainTakes is the time from the start of a shutdown to its end.
	drainTakes = 30 * time.Second
	never      = 100 * time.Hour
)

// night is an update window that wants to reboot node1. It has both servers' real jobs, and node2's real
// daemon and rules, in virtual time. Each decision is checked against the true state.
type night struct {
	t *testing.T
	nightSetup
	keys    *nightKeys
	jobs    map[string]*restarts.Job
	history []string

	// node1. Its kineshim runs while it is on.
	on                       bool
	instance                 int
	bootedAt, renewed        time.Time
	acceptedAt, shutdownAt   time.Time
	answersUntil             time.Time
	marked, cordoned         bool
	cordonedFor              string
	backups, runningBackups  int
	backupBegan, backupEnded time.Time
	backupFailed             bool
	checkedAt, sickUntil     time.Time

	// node2's daemon, and what it has last heard of node1's.
	daemon           *workloads.Manager
	stopDaemon       func()
	dataDir          string
	peer             workloads.Standing
	network          atomic.Pointer[nightNetwork]
	witnessDownUntil time.Time
	// asked is true while the daemon gives its verdict. Only then is it the primary, which spares it the
	// attempts to move pods.
	asked atomic.Bool

	// byWindow means that the last that node1 did was to begin the window's reboot, after a good backup.
	byWindow bool
	// vetoed means that an operator has ruled the exception out, and disturbed that it may be missed.
	vetoed, disturbed bool
	// announced means that node1's kineshim has announced its stop, or that the cluster was shut down.
	announced bool
	// silentSince is since when both members have heard nothing.
	silentSince time.Time

	reboots   int
	recovered bool
}

// nightSetup is how node1 behaves. The zero value is a quick backup, and a reboot at once.
type nightSetup struct {
	backupTakes, rebootDelay time.Duration
	// backupFails also stands for having no opted-in claims. ignoresTimeout means that it hangs.
	backupFails, ignoresTimeout bool
	// begin is the error of systemctl reboot, which then does nothing.
	begin error
	// byOperator means that an operator requests the run.
	byOperator bool
}

var errJobKilled = errors.New("the job is killed before it calls systemctl")

type nightNetwork struct {
	standing             workloads.Standing
	answers, witnessIsUp bool
}

// runNight lets the events happen, each at its time, and returns when d has passed.
func runNight(t *testing.T, setup nightSetup, events []nightEvent, d time.Duration) (n *night) {
	dir := t.TempDir()
	t.Cleanup(func() { restartStateFile = restarts.StateFile })
	restartStateFile = filepath.Join(dir, "node2")

	synctest.Test(t, func(t *testing.T) {
		n = &night{t: t, nightSetup: setup, on: true, dataDir: dir, jobs: map[string]*restarts.Job{},
			keys: &nightKeys{values: map[string]*mvccpb.KeyValue{}}}
		defer n.close()
		n.start()

		for began := time.Now(); time.Since(began) < d && !t.Failed(); {
			if len(events) > 0 && events[0].at <= time.Since(began) {
				n.logf("%s", events[0].name)
				nightFaults[events[0].name](n)
				events = events[1:]
			}
			n.tick()
		}
	})
	return n
}

func (n *night) start() {
	// No request is ever sent to a URL with this scheme.
	n.must(k3sdata.Set(n.t.Context(), n.keys, identity.Key, []byte(`{"server": "none://api", "token": "test"}`)))
	n.startJob("node1")
	n.startJob("node2")
	n.publish()
	n.startDaemon()

	if !n.byOperator {
		n.must(k3sdata.Set(n.t.Context(), n.keys, restarts.WindowKey, []byte("daily 00:00-02:00 UTC")))
		return
	}
	q := restarts.NewRequest("asked", "root", restarts.Reboot, time.Hour, n.view("node1"))
	n.must(n.store().Submit(n.t.Context(), q))
}

func (n *night) close() {
	n.stopDaemon()
	n.jobs["node1"].Backup.Stop()
	if n.t.Failed() {
		n.t.Logf("%+v\n%s", n.nightSetup, strings.Join(n.history, "\n"))
	}
}

func (n *night) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *night) logf(format string, args ...any) {
	n.history = append(n.history, time.Now().UTC().Format(time.TimeOnly)+" "+fmt.Sprintf(format, args...))
}

func (n *night) store() restarts.Store { return restarts.Store{KV: n.keys, Cluster: "cluster"} }

func (n *night) startJob(server string) {
	if old := n.jobs[server]; old != nil {
		old.Backup.Stop()
	}

	job := &restarts.Job{StateFile: filepath.Join(n.dataDir, server)}
	if server == "node1" {
		job.Backup.Run = n.backUp
	}
	n.jobs[server] = job
}

func (n *night) startDaemon() {
	network := n.network.Load
	n.daemon = workloads.New(workloads.Config{
		Self: "node2", Other: "node1", DataDir: n.dataDir, Datastore: n.keys, Log: slog.New(slog.DiscardHandler),
		Settings: func() config.Workloads { return config.Workloads{MoveAfter: 5 * time.Second, HoldOff: time.Minute} },
		Standing: func() workloads.Standing {
			s := network().standing
			s.Primary = n.asked.Load()
			return s
		},
		Ping: func() (heard, silent bool) { return network().answers, !network().answers },
		WitnessPing: func() (heard, silent bool) {
			now := network()
			return now.witnessIsUp && now.answers, now.witnessIsUp && !now.answers
		},
		Catalog:       func(context.Context) (workloads.Catalog, error) { return workloads.Catalog{}, nil },
		K3sIsStarting: func(context.Context) bool { return false },
	})

	ctx, cancel := context.WithCancel(n.t.Context())
	var running sync.WaitGroup
	daemon := n.daemon
	running.Go(func() { daemon.Run(ctx) })
	n.stopDaemon = func() { cancel(); running.Wait() }
}

// publish shows the true state to node2's daemon.
func (n *night) publish() {
	now := time.Now()
	n.peer.PeerHeard = time.Time{}
	if n.on {
		n.peer.PeerHeard, n.peer.PeerInstance, n.peer.PeerStopping = now, fmt.Sprint(n.instance), false
		n.renewed = now
	}

	network := &nightNetwork{n.peer, n.on || now.Before(n.answersUntil), !now.Before(n.witnessDownUntil)}
	if network.answers || !network.witnessIsUp {
		n.silentSince = now.Add(nightTick)
	}
	n.network.Store(network)
}

func (n *night) tick() {
	n.runMachine()
	n.publish()

	if n.on && n.shutdownAt.IsZero() {
		n.step("node1")
	}
	n.step("node2")

	time.Sleep(nightTick)
	synctest.Wait()
	n.judge()
}

func (n *night) step(server string) {
	defer func() {
		switch r := recover(); r {
		case nil:
		case errJobKilled:
			n.startJob(server)
		default:
			panic(r)
		}
	}()

	_, err := n.jobs[server].Step(n.t.Context(), n.keys, nightServer{n, server})
	n.must(err)
}

func (n *night) runMachine() {
	switch {
	case !n.on:
	case !n.shutdownAt.IsZero() && time.Since(n.shutdownAt) >= drainTakes:
		n.logf("node1 is off")
		n.peer.PeerStopping, n.announced = true, true
		n.switchOff()
	case !n.shutdownAt.IsZero():
	case !n.acceptedAt.IsZero() && time.Since(n.acceptedAt) >= n.rebootDelay:
		n.shutDown()
	case n.marked && time.Since(n.bootedAt) > time.Minute:
		n.marked = false
		if n.cordonedFor == rules.ForShutdown {
			n.cordoned, n.cordonedFor = false, ""
		}
	}
}

func (n *night) shutDown() {
	n.shutdownAt, n.marked = time.Now(), true
	if !n.cordoned {
		n.cordoned, n.cordonedFor = true, rules.ForShutdown
	}
	n.startJob("node1")
}

func (n *night) switchOff() {
	n.on, n.acceptedAt, n.shutdownAt = false, time.Time{}, time.Time{}
	n.startJob("node1")
}

// backUp runs while the test's own goroutine sleeps, or waits for it.
func (n *night) backUp(ctx context.Context) bool {
	if n.ignoresTimeout {
		ctx = n.t.Context()
	}

	time.Sleep(time.Millisecond)
	n.backups++
	n.runningBackups++
	n.backupBegan = time.Now()

	select {
	case <-time.After(n.backupTakes):
		n.backupEnded, n.backupFailed = time.Now(), n.backupFails
	case <-ctx.Done():
		n.backupEnded, n.backupFailed = time.Now(), true
	}
	n.runningBackups--
	return !n.backupFailed
}

// decide returns what the real rules make of the situation.
func (n *night) decide() (*facts, candidate) {
	f := recoverable()
	f.renewed, f.other.Spec.Unschedulable = n.renewed, n.cordoned
	f.other.Annotations[rules.CordonedAnnotation] = n.cordonedFor
	if n.marked {
		f.other.Annotations[rules.ShutdownAnnotation] = "then"
	}
	for _, e := range f.catalog {
		e.Last.Time = n.renewed // so that only the rules about the server can refuse
	}

	reboot, err := unfinishedReboot(n.t.Context(), n.keys)
	n.must(err)

	n.asked.Store(true)
	f.verdict, err = workloads.Server{Manager: n.daemon}.Loss(n.t.Context(), nil)
	n.asked.Store(false)
	n.must(err)

	f.rebooted = f.wasStoppedBy(reboot)
	return f, f.candidates()[0]
}

func (n *night) judge() {
	f, c := n.decide()
	permits, silence := f.permits(c), time.Since(n.silentSince)
	if permits && !n.recovered {
		n.logf("the recovery may begin")
	}
	n.recovered = permits

	otherCordon := n.cordoned && n.cordonedFor != rules.ForShutdown
	excepted := n.byWindow && !n.vetoed && !otherCordon
	crashed := !n.announced && !n.marked && !n.cordoned

	switch {
	case n.on && permits:
		n.t.Error("a server that is running may be recovered")
	case n.on, crashed: // the rules for an ordinary loss have their own tests
	case permits && !excepted:
		n.t.Error("a shutdown that must be excluded permits a recovery")
	case permits && silence < 15*time.Minute:
		n.t.Errorf("a recovery may begin after only %v of silence", silence)
	case !excepted && c.Obstacle == "":
		n.t.Error("the forecast promises a recovery that is excluded")
	case !excepted, n.disturbed:
	case c.Obstacle != "" || !f.rebooted:
		n.t.Errorf("the forecast lacks the recovery after the reboot: %q", c.Obstacle)
	case !permits && silence > 15*time.Minute+2*nightTick:
		n.t.Errorf("there is no recovery after %v of silence", silence)
	}
}
