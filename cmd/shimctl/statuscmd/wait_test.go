package statuscmd

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/checks/checkstest"
	"kineshim/status/healthtest"
)

func TestConditionWatch_IgnoresStaleStatus(t *testing.T) {
	const step, never = 100 * time.Millisecond, time.Duration(-1)
	armed := condition{kind: untilArmed}
	silent := func(member int) func(*proto.StatusResponse, time.Duration) {
		return func(st *proto.StatusResponse, at time.Duration) {
			st.Nodes[member].Self, st.Nodes[member].HeardMs = false, at.Milliseconds()+10
		}
	}
	for name, c := range map[string]struct {
		until  condition
		change func(st *proto.StatusResponse, at time.Duration)
		want   time.Duration
	}{
		"healthy":                      {armed, func(*proto.StatusResponse, time.Duration) {}, armedFor},
		"the standby has just stopped": {armed, silent(1), never},
		"the witness has just stopped": {armed, silent(2), never},
		"the primary has just stopped": {condition{kind: untilAvailable}, silent(0), never},
		"available needs no standby":   {condition{kind: untilAvailable}, silent(1), 0},
		"the named node":               {condition{kind: untilPrimary, node: "a"}, silent(2), 0},
		"the other node":               {condition{kind: untilPrimary, node: "b"}, silent(2), never},
		"armed by an old record": {armed, func(st *proto.StatusResponse, at time.Duration) {
			st.Armed = at < 3*step || at >= 20*step
		}, 20*step + armedFor},
		"a restart between two polls": {armed, func(st *proto.StatusResponse, at time.Duration) {
			if at >= 5*step {
				st.Nodes[1].State.Instance = "new"
			}
		}, 5*step + armedFor},
		"a node is stopping": {armed, func(st *proto.StatusResponse, _ time.Duration) {
			st.Nodes[1].State.Leaving = true
		}, never},
		"a newer epoch has begun": {armed, func(st *proto.StatusResponse, _ time.Duration) {
			st.Nodes[1].State.Epoch++
		}, never},
	} {
		w, got := conditionWatch{until: c.until}, never
		for at := time.Duration(0); at < time.Minute && got == never; at += step {
			st, now := Current(), time.Unix(1, 0).Add(at)
			c.change(st, at)
			if w.observe(checkstest.WithReport(st), now, now) == "" {
				got = at
			}
		}
		if got != c.want {
			t.Errorf("%s: over after %v, want %v", name, got, c.want)
		}
	}
}

func TestWait_ContinuesUntilNodeResponds(t *testing.T) {
	var calls atomic.Int32
	s := Serve(t, &FakeNode{OnStatus: func(context.Context) (*proto.StatusResponse, error) {
		if calls.Add(1) == 1 {
			return nil, errors.New("starting")
		}
		return Current(), nil
	}})
	shimctl.Invoke(t, []string{s}, "", "wait", "--for", "primary=a").Expect(t, exitcode.OK, "a is the primary.\n")
}

func TestWait_ExitCodes(t *testing.T) {
	node := func(st *proto.StatusResponse) string { return Serve(t, &FakeNode{OnStatus: Always(st)}) }
	for _, c := range []struct {
		socket, args string
		code         int
		says         string
	}{
		{node(Current()), "--for available", exitcode.OK, "The datastore is available."},
		{node(Cloning()), "", exitcode.NotArmed, "stderr: is being cloned (clone on b: 25%)"},
		{node(Current()), "--for primary=b", exitcode.NotArmed, "stderr: waiting until b is the primary\n  a is the primary"},
		{node(Orphaned()), "--for available", exitcode.NotServing, "stderr: the datastore is unavailable: b may lack"},
		{filepath.Join(SocketDir(t), "none.sock"), "", exitcode.Failed, "stderr: timeout after 1ns waiting until"},
		{node(Current()), "--for primary=w --timeout 0", exitcode.Failed,
			"stderr: not a data node of this cluster: use a or b"},
		{node(Current()), "--for primary", exitcode.Usage, "stderr: unknown condition"},
		{node(Current()), "armed", exitcode.Usage, "stderr: use --for"},
	} {
		shimctl.Invoke(t, []string{c.socket}, "", strings.Fields("wait --timeout 1ns "+c.args)...).Expect(t, c.code, c.says)
	}
}

func TestWait_PrintsOpenProblemsUnlessQuiet(t *testing.T) {
	st := Current()
	st.Conditions = proto.Conditions(healthtest.Report(*healthcode.Lookup(healthcode.NodeUnschedulable)))
	sockets := []string{Serve(t, &FakeNode{OnStatus: Always(st)})}
	shimctl.Invoke(t, sockets, "", "wait").Expect(t, exitcode.OK, "Automatic failover is armed.",
		"stderr: warning: "+healthtest.Summary+"\n  do:   "+healthtest.Remedy, "stderr: node_unschedulable (a)")
	if r := shimctl.Invoke(t, sockets, "", "wait", "--quiet"); r.Stdout+r.Stderr != "" {
		t.Errorf("%+v", r)
	}
}
