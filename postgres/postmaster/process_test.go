package postmaster_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/postmaster"
	"kineshim/testkit/testenv"
)

const orphanEnv = "KINESHIM_TEST_ORPHAN"

func TestMain(m *testing.M) {
	if os.Getenv(orphanEnv) != "" {
		runOrphanParent()
	}
	Main(m)
}

// runOrphanParent is another mode of the test binary. It starts PostgreSQL in the directory and at
// the ports that the environment names, reports that, and waits to be killed.
func runOrphanParent() {
	var dir string
	var port int
	if _, err := fmt.Sscan(os.Getenv(orphanEnv), &port, &dir); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	cfg := NewConfig(dir, port, 1)
	cfg.Secrets = postgres.Secrets{Superuser: os.Getenv("S1"), Replication: os.Getenv("S2"), Kine: os.Getenv("S3")}
	s, err := pgserver.New(cfg)
	if err == nil {
		err = s.Start(context.Background(), nil)
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	fmt.Println("started")
	select {}
}

// startOrphanParent starts a process that starts the node's PostgreSQL.
func startOrphanParent(t *testing.T, n *Node) *exec.Cmd {
	t.Helper()
	Check(t, "disown", n.Dir.Unclaim())
	cmd := exec.Command(os.Args[0])
	s := TestSecrets
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d %s", orphanEnv, n.Config.Port, n.Root), "S1="+s.Superuser,
		"S2="+s.Replication, "S3="+s.Kine)
	out, err := cmd.StdoutPipe()
	Check(t, "pipe", err)
	Check(t, "start", cmd.Start())
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil || line != "started\n" {
		t.Fatalf("the process printed %q: %v", line, err)
	}
	return cmd
}

func TestPostmaster_DiesWithParent(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	parent := startOrphanParent(t, a)
	if found := a.MustProcesses(); len(found) < 3 || found[0].PPID != parent.Process.Pid {
		t.Fatalf("processes: %+v", found)
	}
	Check(t, "kill", parent.Process.Kill())
	testenv.Until(t, "PostgreSQL has exited", func() bool { return len(a.MustProcesses()) == 0 })
}

// A frozen postmaster outlives its parent, and the next start must kill it.
func TestStart_KillsLeftoverProcesses(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	parent := startOrphanParent(t, a)
	old := a.MustProcesses()
	for _, p := range old {
		FreezeProcess(t, p.PID)
	}
	Check(t, "kill", parent.Process.Kill())
	parent.Wait()
	if found := a.MustProcesses(); len(found) != len(old) {
		t.Fatalf("%d of %d processes are left: test precondition not met", len(found), len(old))
	}
	Check(t, "start", a.Start(ctx, nil))
	for _, p := range a.MustProcesses() {
		for _, o := range old {
			if p.PID == o.PID {
				t.Errorf("process %d is still there", p.PID)
			}
		}
	}
	if !a.MustObserve(ctx).InRecovery {
		t.Error("not a standby")
	}
}

func TestStopImmediate_KillsFrozenPostmaster(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", a.Start(ctx, nil))
	exited := a.Exited()
	FreezeProcess(t, a.Process.Last().PID)
	began := time.Now()
	Check(t, "stop", a.StopImmediate(ctx))
	if took := time.Since(began); took > postmaster.QuitTimeout+3*time.Second {
		t.Errorf("the stop took %v", took)
	}
	if found := a.MustProcesses(); len(found) != 0 {
		t.Errorf("processes are left: %+v", found)
	}
	select {
	case <-exited:
	default:
		t.Error("Exited is open")
	}
	Check(t, "stop again", a.StopImmediate(ctx))
	Check(t, "start again", a.Start(ctx, nil))
	Check(t, "stop fast", a.StopFast(ctx))
	d, err := a.Inspect(ctx)
	Check(t, "inspect", err)
	if d.ControlState != "shut down in recovery" {
		t.Errorf("after a fast stop: %q", d.ControlState)
	}
}

func TestPostmaster_ExitIsDetected(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	if a.Exited() != nil {
		t.Error("Exited before the first start is not nil")
	}
	a.StartPrimary(ctx, 1)
	sentinel, err := a.OpenSentinel(ctx)
	Check(t, "sentinel", err)
	defer sentinel.Close()
	Check(t, "kill", syscall.Kill(a.Process.Last().PID, syscall.SIGKILL))
	for name, c := range map[string]<-chan struct{}{
		"Exited": a.Exited(), "SoloLost": a.SoloLost(), "Sentinel": sentinel.Closed(),
	} {
		select {
		case <-c:
		case <-ctx.Done():
			t.Fatalf("%s stays open", name)
		}
	}
	if !sentinel.Ended() { // before Alive, which would notice the end itself
		t.Error("the sentinel's channel is closed, but Ended is false")
	}
	if a.Running() || a.SoloConnected() || sentinel.Alive() {
		t.Errorf("running %v, solo %v, sentinel %v", a.Running(), a.SoloConnected(), sentinel.Alive())
	}
	if _, err := a.Observe(ctx); !errors.Is(err, postgres.ErrNotRunning) {
		t.Errorf("observe: %v", err)
	}
	Check(t, "start", a.Start(ctx, nil))
	if !a.MustObserve(ctx).InRecovery {
		t.Error("it came back as a primary")
	}
}

func TestStart_FailureLeavesNoProcess(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1,
		func(c *postgres.Config) { c.Settings = map[string]string{"shared_buffers": "nonsense"} }).WithData(ctx)
	err := a.Start(ctx, nil)
	if err == nil || !strings.Contains(err.Error(), "shared_buffers") {
		t.Errorf("start: %v, want PostgreSQL's error message", err)
	}
	if a.Running() || len(a.MustProcesses()) != 0 {
		t.Error("a process is still running")
	}
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	if err := a.Start(canceled, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("start: %v", err)
	}
}

// Two kineshims with one configuration would kill each other's PostgreSQL.
func TestServer_SecondInstanceIsRefused(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", a.Start(ctx, nil))
	second, err := pgserver.New(*a.Config)
	Check(t, "new", err)
	for name, err := range map[string]error{
		"start": second.Start(ctx, nil), "stop": second.StopImmediate(ctx), "initdb": second.InitDB(ctx),
		"clone": second.Clone(ctx, "", nil), "rewind": second.Rewind(ctx, nil),
	} {
		if !errors.Is(err, postgres.ErrInUse) && !errors.Is(err, postgres.ErrExists) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if !a.Running() || !a.MustObserve(ctx).InRecovery {
		t.Error("the first one's PostgreSQL does not run any more")
	}
	Check(t, "close", a.Close(ctx))
	Check(t, "start of the second", second.Start(ctx, nil))
	Check(t, "close", second.Close(ctx))
}
