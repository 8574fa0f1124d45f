package raftwitness

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"kineshim/raftwitness/election"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

// deathwatchOf finds the deathwatch of a process, 0 if it has none.
func deathwatchOf(t *testing.T, parent int) int {
	t.Helper()
	entries, err := os.ReadDir("/proc")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		env, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
		f := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		if len(f) > 1 && f[1] == strconv.Itoa(parent) && f[0] != "Z" && bytes.Contains(env, []byte(deathwatchEnv+"=1")) {
			return pid
		}
	}
	return 0
}

// gone reports whether a process has exited, reaped or not.
func gone(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err != nil || strings.HasPrefix(string(stat[bytes.LastIndexByte(stat, ')')+1:]), " Z")
}

// watchedCluster is a running cluster whose voter a is a child process, and leads. No voter is in
// its silence after the start.
func watchedCluster(t *testing.T, promise time.Duration, watched bool) (*testCluster, *child) {
	t.Helper()
	c := newTestCluster(t, promise)
	a := c.startChild("a", watched)
	c.start("b")
	c.start("w")
	c.leadChild(a)
	if watched {
		testenv.Until(t, "the child has a deathwatch", func() bool { return deathwatchOf(t, a.cmd.Process.Pid) != 0 })
	}
	votertest.Steadily(t, "until no voter is silent", promise, func() bool { return true })
	c.leadChild(a)
	return c, a
}

// restartChild starts a again on the same port, and waits until it leads.
func (c *testCluster) restartChild(a *child, watched bool) *child {
	t := c.t
	t.Helper()
	<-a.done
	n := c.nodes["a"]
	address := n.cfg.Listener.Addr().String()
	var ln net.Listener
	testenv.Until(t, "the port is free", func() (free bool) {
		var err error
		ln, err = net.Listen("tcp", address)
		return err == nil
	})
	n.port, n.cfg.Listener = ln, transport.NewListener(ln, votertest.Log("a"))
	a = c.startChild("a", watched)
	c.leadChild(a)
	if watched {
		testenv.Until(t, "the child has a deathwatch", func() bool { return deathwatchOf(t, a.cmd.Process.Pid) != 0 })
	}
	votertest.Steadily(t, "until no voter is silent", n.cfg.Identity.Promise, func() bool { return true })
	c.leadChild(a)
	return a
}

// killRounds is how often a leader is killed. More rounds are for measuring.
func killRounds() int {
	if n, err := strconv.Atoi(os.Getenv("RAFTWITNESS_TEST_ROUNDS")); err == nil && n > 0 {
		return n
	}
	return 3
}

func TestKilledLeaderWithADeathwatchIsReplacedAtOnce(t *testing.T) {
	const promise = 600 * time.Millisecond
	for _, watched := range []bool{true, false} {
		c, a := watchedCluster(t, promise, watched)
		var took []time.Duration
		for i := range killRounds() {
			if i > 0 {
				a = c.restartChild(a, watched)
			}
			watch := deathwatchOf(t, a.cmd.Process.Pid)
			killed := time.Now()
			a.signal(t, syscall.SIGKILL)
			took = append(took, c.takeover("b", killed))
			if !watched {
				continue
			}
			testenv.Until(t, "the deathwatch has exited", func() bool { return gone(watch) })
			if d := time.Since(killed); d > 5*time.Second {
				t.Errorf("the deathwatch ended %v after the process", d)
			}
		}
		slices.Sort(took)
		p50 := took[len(took)/2]
		t.Logf("promise %v, deathwatch %v: from SIGKILL to the barrier of the other data node: p50 %v, max %v, %d rounds",
			promise, watched, p50, took[len(took)-1], len(took))
		if watched && took[0] > promise*election.LeasePerMille/1000 {
			t.Errorf("at best %v: it has waited for silence", took[0])
		}
		if term := c.node("b").voter.DepartedUpTo(c.ids["a"].ServerID); !watched && term > 0 {
			t.Error("b was notified")
		}
	}
}

// A frozen process hasn't exited, so its lease must expire before another node leads.
func TestDeathwatchIgnoresAFrozenLeader(t *testing.T) {
	c, a := watchedCluster(t, votertest.Promise, true)
	watch := deathwatchOf(t, a.cmd.Process.Pid)
	frozen := time.Now()
	a.signal(t, syscall.SIGSTOP)
	var before time.Duration // b had no lease yet
	testenv.Until(t, "b leads", func() bool {
		at := election.BootTime()
		if c.node("b").LeaseLeft() > 0 {
			return true
		}
		before = at
		return false
	})
	t.Logf("promise %v: replaced after %v", votertest.Promise, time.Since(frozen))
	if gone(watch) || c.node("b").voter.DepartedUpTo(c.ids["a"].ServerID) > 0 ||
		c.node("w").voter.DepartedUpTo(c.ids["a"].ServerID) > 0 {
		t.Error("the deathwatch has spoken")
	}
	a.signal(t, syscall.SIGCONT)
	testenv.Until(t, "the child follows b", func() bool { _, ok := c.node("b").Status().Heard["a"]; return ok })
	if looks := a.leasesSince(before); len(looks) > 0 && c.node("b").LeaseLeft() > 0 {
		t.Errorf("b had no lease yet at %v; the frozen leader had one at %v", before, looks)
	}
	if gone(watch) {
		t.Error("the deathwatch exited too early")
	}
}

func TestLeaderKilledWithItsDeathwatchIsReplacedAfterThePromise(t *testing.T) {
	c, a := watchedCluster(t, votertest.Promise, true)
	if err := syscall.Kill(deathwatchOf(t, a.cmd.Process.Pid), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	a.signal(t, syscall.SIGKILL)
	killed := time.Now()
	took := c.takeover("b", killed)
	t.Logf("promise %v: replaced after %v", votertest.Promise, took)
	if c.node("b").voter.DepartedUpTo(c.ids["a"].ServerID) > 0 {
		t.Error("b was notified")
	}
}

func TestDeathwatch_ReplacementReportsTheTerm(t *testing.T) {
	c, a := watchedCluster(t, votertest.Promise, true)
	first := deathwatchOf(t, a.cmd.Process.Pid)
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP} { // it ignores these
		if err := syscall.Kill(first, s); err != nil {
			t.Fatal(err)
		}
	}
	votertest.Steadily(t, "the deathwatch is there", 100*time.Millisecond, func() bool { return !gone(first) })
	if err := syscall.Kill(first, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "another deathwatch", func() bool {
		pid := deathwatchOf(t, a.cmd.Process.Pid)
		return pid != 0 && pid != first
	})
	c.leadChild(a)
	term := c.node("b").Term()
	a.signal(t, syscall.SIGKILL)
	testenv.Until(t, "b is told", func() bool {
		return c.node("b").voter.DepartedUpTo(c.ids["a"].ServerID) >= term
	})
	c.takeover("b", time.Now())
}
