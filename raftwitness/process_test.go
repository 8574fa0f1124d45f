package raftwitness

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"kineshim/raftwitness/election"
	"kineshim/raftwitness/incarnation/registry"
	"kineshim/raftwitness/votertest"

	"github.com/google/go-cmp/cmp"

	"kineshim/testkit/livedir"
	"kineshim/testkit/testenv"
)

// startWithChild is a cluster of which one voter is a child process.
func startWithChild(t *testing.T, promise time.Duration, name string) (*testCluster, *child) {
	t.Helper()
	c := newTestCluster(t, promise)
	ch := c.startChild(name, false)
	for _, v := range votertest.Names {
		if v != name {
			c.start(v)
		}
	}
	return c, ch
}

// leadChild makes the child a lead with a lease.
func (c *testCluster) leadChild(ch *child) {
	c.t.Helper()
	testenv.Until(c.t, "the child leads with a lease", func() bool {
		if len(ch.leasesSince(election.BootTime()-20*time.Millisecond)) > 0 {
			return true
		}
		c.offer("a")
		return false
	})
}

func TestFrozenLeaderHasNoLeaseOnceAnotherLeads(t *testing.T) {
	c, a := startWithChild(t, votertest.Promise, "a")
	b := c.node("b")
	for range 3 {
		c.leadChild(a)
		frozen := election.BootTime()
		a.signal(t, syscall.SIGSTOP)
		var before time.Duration
		testenv.Until(t, "b leads", func() bool {
			at := election.BootTime()
			if b.LeaseLeft() > 0 {
				return true
			}
			before = at
			return false
		})
		if last := a.leasesSince(frozen + votertest.Promise); len(last) > 0 {
			t.Fatalf("the frozen child runs: %v", last)
		}
		t.Logf("b led %v after the leader was frozen", before-frozen)
		a.signal(t, syscall.SIGCONT)
		// It must learn who leads before it is asked again. Whatever it printed until then counts.
		testenv.Until(t, "the child answers b", func() bool {
			age, ok := b.Status().Heard["a"]
			return ok && age < votertest.Promise || b.LeaseLeft() == 0
		})
		if looks := a.leasesSince(before); len(looks) > 0 && b.LeaseLeft() > 0 {
			t.Errorf("b had no lease yet at %v; the leader that was frozen at %v had one at %v", before, frozen, looks)
		}
	}
}

func TestKilledLeaderIsReplaced(t *testing.T) {
	c, a := startWithChild(t, votertest.Promise, "a")
	c.leadChild(a)
	killed := time.Now()
	a.signal(t, syscall.SIGKILL)
	t.Logf("promise %v: from SIGKILL to the barrier of the other data node: %v",
		votertest.Promise, c.takeover("b", killed))
}

func listing(t *testing.T, dir string) map[string]livedir.Entry {
	t.Helper()
	files, err := livedir.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// written is how much the process has written to disks, by the kernel's count.
func written(t *testing.T, pid int) string {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if strings.HasPrefix(line, "write_bytes:") {
			return strings.TrimSpace(line)
		}
	}
	t.Fatalf("no write_bytes in %s", b)
	return ""
}

// settled waits until the voter has written everything: the last commit index has arrived, and the
// registry has stored its updates.
func settled(t *testing.T, dir string) (files map[string]livedir.Entry) {
	t.Helper()
	testenv.Until(t, "files that stay as they are", func() bool {
		files = listing(t, dir)
		time.Sleep(3 * registry.WriteDelay)
		return cmp.Equal(files, listing(t, dir))
	})
	return files
}

func TestIdleWitnessWritesNothing(t *testing.T) {
	t.Parallel()
	idle := snapshotCheckEvery
	if testing.Short() {
		idle = probeEvery // still covers heartbeats
	}

	c, w := startWithChild(t, 2*time.Second, "w") // long enough that there are no elections, which cost writes
	c.initialize()
	dir, pid := c.nodes["w"].cfg.Dir, w.cmd.Process.Pid
	testenv.Until(t, "the cluster is idle without an election", func() bool {
		c.leader()
		testenv.Until(t, "w hears the leader and has everything", func() bool {
			n := c.node(c.leader())
			s := n.Status()
			return s.Heard["w"] > 0 && s.CommitIndex == n.raft.LastIndex()
		})
		files := settled(t, dir)
		term, bytes := c.node("a").Status().Term, written(t, pid)
		time.Sleep(idle)
		if now := c.node("a").Status().Term; now != term {
			t.Logf("term %d became %d: again", term, now)
			return false
		}
		if d := cmp.Diff(files, listing(t, dir)); d != "" {
			t.Errorf("files have changed: %s", d)
		}
		if now := written(t, pid); now != bytes {
			t.Errorf("%s before, %s after %v", bytes, now, idle)
		}
		if bytes == "write_bytes: 0" {
			t.Log("the kernel counts no writes to this file system: only the files were compared")
		}
		return true
	})
}
