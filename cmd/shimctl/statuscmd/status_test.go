package statuscmd

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/healthtest"
	"kineshim/testkit/testenv"
)

var shimctl = ShimctlWith(NewStatus, NewWait, NewHistory)

func TestStatus_ExitCodes(t *testing.T) {
	for name, c := range map[string]struct {
		st   *proto.StatusResponse
		code int
	}{
		"serving and armed":  {Paired(), exitcode.OK},
		"serving, not armed": {Cloning(), exitcode.NotArmed},
		"unavailable":        {Orphaned(), exitcode.NotServing},
		"armed but unavailable": {Variant(Paired, func(st *proto.StatusResponse) {
			st.Serving = false
		}), exitcode.NotServing},
	} {
		for _, format := range []string{"table", "json"} {
			t.Run(name+" "+format, func(t *testing.T) {
				s := Serve(t, &FakeNode{OnStatus: Always(c.st)})
				r := shimctl.Invoke(t, []string{s}, "", "status", "-o", format)
				r.Expect(t, c.code)
				if r.Stderr != "" {
					t.Errorf("stderr: %q", r.Stderr)
				}
			})
		}
	}
}

func TestStatus_CheckFailsUnlessHealthy(t *testing.T) {
	with := func(r health.Report) *proto.StatusResponse {
		return Variant(Paired, func(st *proto.StatusResponse) { st.Conditions = proto.Conditions(r) })
	}
	unknown := append(healthtest.Passed("b"), health.Unsure(healthcode.DiskTrouble, "a", nil))
	for name, c := range map[string]struct {
		st           *proto.StatusResponse
		plain, check int
	}{
		"healthy": {with(healthtest.Passed("a", "b", "w")), exitcode.OK, exitcode.OK},
		"applications down": {with(healthtest.Report(*healthcode.Lookup(healthcode.PodsWaiting))), exitcode.OK,
			exitcode.NotArmed},
		"no result":   {with(unknown), exitcode.OK, exitcode.NotArmed},
		"unavailable": {Orphaned(), exitcode.NotServing, exitcode.NotServing},
	} {
		t.Run(name, func(t *testing.T) {
			sockets := []string{Serve(t, &FakeNode{OnStatus: Always(c.st)})}
			shimctl.Invoke(t, sockets, "", "status").Expect(t, c.plain)
			shimctl.Invoke(t, sockets, "", "status", "--check").Expect(t, c.check)
			shimctl.Invoke(t, sockets, "", "status", "--check", "-o", "json").Expect(t, c.check)
		})
	}
}

func TestStatus_WrapsOnlyOnTerminal(t *testing.T) {
	st := Cloning()
	st.NotArmed = []string{strings.Repeat("very ", 20) + "long"}
	sockets := []string{Serve(t, &FakeNode{OnStatus: Always(st)})}
	shimctl.Invoke(t, sockets, "", "status").Expect(t, exitcode.NotArmed, st.NotArmed[0])
	term := OpenTerminal(t)
	if err := unix.IoctlSetWinsize(int(term.TTY.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: 80, Row: 24}); err != nil {
		t.Fatal(err)
	}
	defer watching(t, term.TTY, sockets, "--watch")()
	testenv.Until(t, "wrapped", func() bool { return strings.Contains(term.Shown(), "very\x1b[K\r\n") })
}

// Scripts rely on this: every field is present even if it is empty, and the same response produces
// the same text.
func TestStatus_JSONIsStable(t *testing.T) {
	s := Serve(t, &FakeNode{OnStatus: Always(Cloning())})
	r := shimctl.Invoke(t, []string{s}, "", "status", "-o", "json")
	var got struct {
		Nodes []struct{ State map[string]any }
	}
	var cluster map[string]any
	if err := errors.Join(json.Unmarshal([]byte(r.Stdout), &got), json.Unmarshal([]byte(r.Stdout), &cluster)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		in   map[string]any
		keys string
	}{
		{cluster, "clusterId node epoch primary mode inSync timeline paused armed notArmed serving nodes leader term " +
			"version busy"},
		{cluster["nodes"].([]any)[1].(map[string]any),
			"name role self reachable heardMs state lagBytes lagKnown health inSync"},
		{got.Nodes[1].State, "role roleReason timeline flushLsn replayLsn progress gateOpen gateReason leaseLeftMs " +
			"witnessContactMs leader term version"},
		{got.Nodes[1].State["progress"].(map[string]any), "what doneBytes totalBytes elapsedMs step"},
	} {
		for key := range strings.FieldsSeq(c.keys) {
			if _, ok := c.in[key]; !ok {
				t.Errorf("no field %q in %v", key, c.in)
			}
		}
	}
	if !strings.HasPrefix(r.Stdout, "{\n  \"clusterId\": \"c-7f3a\",\n  \"node\": \"a\",\n") {
		t.Errorf("another layout:\n%s", r.Stdout)
	}
	for range 5 {
		if diff := cmp.Diff(r.Stdout, shimctl.Invoke(t, []string{s}, "", "status", "-o", "json").Stdout); diff != "" {
			t.Fatalf("another text for the same status:\n%s", diff)
		}
	}
}

func TestStatus_StripsGRPCErrorPrefix(t *testing.T) {
	s := Serve(t, &FakeNode{OnStatus: func(context.Context) (*proto.StatusResponse, error) {
		return nil, status.Error(codes.Internal, "the record can't be read")
	}})
	r := shimctl.Invoke(t, []string{s}, "", "status")
	r.Expect(t, exitcode.Failed, "stderr: the record can't be read")
	if strings.Contains(r.Stderr, "rpc error") {
		t.Errorf("stderr: %q", r.Stderr)
	}
}

// watching runs shimctl status --watch until stop is called, which returns its exit code.
func watching(t *testing.T, out interface{ Write([]byte) (int, error) }, sockets []string,
	args ...string) (stop func() int) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan int, 1)
	var errs SyncBuffer
	go func() {
		done <- shimctl.Run(ctx, WithSockets(sockets, append([]string{"status"}, args...)), strings.NewReader(""), out, &errs)
	}()
	return func() int {
		cancel()
		select {
		case code := <-done:
			return code
		case <-time.After(10 * time.Second):
			t.Fatal("status --watch does not return")
			return -1
		}
	}
}

func TestWatch_PlainWithoutTerminal(t *testing.T) {
	var asked atomic.Int32
	s := Serve(t, &FakeNode{OnStatus: func(context.Context) (*proto.StatusResponse, error) {
		if asked.Add(1) == 1 {
			return Paired(), nil
		}
		return Cloning(), nil
	}})
	var out SyncBuffer
	stop := watching(t, &out, []string{s}, "--watch=100ms")
	testenv.Until(t, "two statuses shown", func() bool { return strings.Count(out.String(), "MACHINE  ROLE") >= 3 })
	if code := stop(); code != exitcode.NotArmed {
		t.Errorf("exit code %d, want the last status's, %d", code, exitcode.NotArmed)
	}
	text := out.String()
	if strings.Contains(text, "\x1b") {
		t.Errorf("control sequences in a file: %q", text)
	}
	if strings.Index(text, "is armed") > strings.Index(text, "NOT ARMED") {
		t.Errorf("the first status is not the first shown:\n%s", text)
	}
}

func TestWatch_JSONLines(t *testing.T) {
	s := Serve(t, &FakeNode{OnStatus: Always(Paired())})
	var out SyncBuffer
	stop := watching(t, &out, []string{s}, "--watch=100ms", "-o", "json")
	testenv.Until(t, "three lines", func() bool { return strings.Count(out.String(), "\n") >= 3 })
	stop()
	lines := bufio.NewScanner(strings.NewReader(out.String()))
	for lines.Scan() {
		var st struct{ Primary string }
		if err := json.Unmarshal(lines.Bytes(), &st); err != nil || st.Primary != "a" {
			t.Errorf("line %q: %v", lines.Text(), err)
		}
	}
}

func TestWatch_SurvivesNodeFailure(t *testing.T) {
	var dead atomic.Bool
	first := Serve(t, &FakeNode{OnStatus: func(context.Context) (*proto.StatusResponse, error) {
		if dead.Load() {
			return nil, status.Error(codes.Unavailable, "stopping")
		}
		return Paired(), nil
	}})
	second := Serve(t, &FakeNode{OnStatus: func(context.Context) (*proto.StatusResponse, error) {
		if !dead.Load() {
			return nil, status.Error(codes.Unavailable, "starting")
		}
		return Orphaned(), nil
	}})
	var out SyncBuffer
	stop := watching(t, &out, []string{first, second}, "--watch=100ms")
	testenv.Until(t, "a's view", func() bool { return strings.Contains(out.String(), "seen by a") })
	dead.Store(true)
	testenv.Until(t, "b's view", func() bool { return strings.Contains(out.String(), "seen by b") })
	if code := stop(); code != exitcode.NotServing {
		t.Errorf("exit code %d, want %d", code, exitcode.NotServing)
	}
}

func TestWatch_ReportsUnreachableNodes(t *testing.T) {
	var out SyncBuffer
	stop := watching(t, &out, []string{DeadSocket(t)}, "--watch=100ms")
	testenv.Until(t, "the error twice",
		func() bool { return strings.Count(out.String(), "no node is reachable\n  /tmp/") >= 2 })
	if code := stop(); code != exitcode.Failed {
		t.Errorf("exit code %d, want %d", code, exitcode.Failed)
	}
}

func TestWatch_RedrawsOnTerminal(t *testing.T) {
	s := Serve(t, &FakeNode{OnStatus: Always(Paired())})
	term := OpenTerminal(t)
	stop := watching(t, term.TTY, []string{s}, "--watch=100ms")
	testenv.Until(t, "drawn twice", func() bool { return strings.Count(term.Shown(), "\x1b[J") >= 2 })
	stop()
	text := term.Shown()
	if strings.Count(text, "\x1b[2J") != 1 || !strings.Contains(text, "\x1b[H") ||
		!strings.Contains(text, "every 100ms; Ctrl-C to exit") {
		t.Errorf("not drawn over: %q", text)
	}
}

func TestStatus_ShowsVerificationAndRepair(t *testing.T) {
	st := Paired()
	st.Member("a").State.Integrity = &proto.Integrity{VerifiedUnixMilli: 1_800_000_000_000, KeysVerified: true}
	st.Member("b").State.Integrity = &proto.Integrity{RepairedUnixMilli: time.Now().UnixMilli(), Disk: "/dev/sdb1"}
	shimctl.Invoke(t, []string{Serve(t, &FakeNode{OnStatus: Always(st)})}, "", "status", "--wide").Expect(t, exitcode.OK,
		"a: data last verified 2027-01-15 08:00 UTC", "b: data not verified yet",
		"Damaged data on b was replaced", "/dev/sdb1")
}
