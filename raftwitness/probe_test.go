package raftwitness

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/raftwitness/member"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

// testDisk is a voter's disk in a bubble.
type testDisk struct {
	// fsync is the duration of one fsync.
	fsync  atomic.Int64
	broken atomic.Bool
	writes atomic.Int64
}

func (d *testDisk) write() error {
	d.writes.Add(1)
	time.Sleep(2 * time.Duration(d.fsync.Load()))
	if d.broken.Load() {
		return syscall.EIO
	}
	return nil
}

// defaultPromise is the default of timing.heartbeat_timeout.
const defaultPromise = 500 * time.Millisecond

// inLedBubble runs the test on a cluster with default timing that a leads.
func inLedBubble(t *testing.T, seed uint64, test func(*testing.T, *bubble), prepare ...func(*bubble)) {
	dir := votertest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		b := newBubbleWithPromise(t, seed, dir, defaultPromise, prepare...)
		defer func() {
			for _, name := range votertest.Names {
				b.nodes[name].disk.broken.Store(false)
				b.stop(name, false, false)
			}
			b.wg.Wait()
			time.Sleep(time.Minute) // for requests that wait for a slow disk
		}()
		b.watch(3 * time.Second)
		if b.node("b").Status().Leader {
			if err := b.node("b").HandOver(t.Context(), "a"); err != nil {
				t.Fatal(err)
			}
		}
		b.within(time.Second, "a has a lease", func() bool { return b.node("a").LeaseLeft() > 0 })
		b.propose()
		b.watch(3 * time.Second)
		test(t, b)
	})
}

func (b *bubble) node(name string) *Node { return b.nodes[name].node.Load() }

// within waits for the condition, and returns how long that took.
func (b *bubble) within(limit time.Duration, what string, holds func() bool) time.Duration {
	b.t.Helper()
	began := time.Now()
	for ; !holds(); time.Sleep(20 * time.Millisecond) {
		if err := b.look(); err != nil {
			b.t.Fatal(err)
		}
		if time.Since(began) > limit {
			b.t.Fatalf("not within %v: %s", limit, what)
		}
	}
	return time.Since(began)
}

// throughout checks the condition for the duration.
func (b *bubble) throughout(d time.Duration, what string, holds func() bool) {
	b.t.Helper()
	for began := time.Now(); time.Since(began) < d; time.Sleep(50 * time.Millisecond) {
		if !holds() {
			b.t.Fatalf("no longer after %v: %s", time.Since(began), what)
		}
	}
}

func (b *bubble) countsOn(by, name string) bool {
	p := b.node(by).Status().Probes[name]
	return p.Reachable && p.Problem == ""
}

func TestProbe_ReportsFaultAndRecoveryWithoutChangingTheTerm(t *testing.T) {
	logOf := func(b *bubble) string { return filepath.Join(b.nodes["w"].cfg.Dir, "raft.db") }
	for name, c := range map[string]struct {
		set                     func(b *bubble, faulty bool)
		want                    string
		unreachable, unwritable bool
	}{
		"link between standby and witness is down": {
			set:  func(b *bubble, faulty bool) { b.net.SetCut("b", "w", faulty) },
			want: "b can't connect to it", unreachable: true,
		},
		"witness can't open connections to the standby": {
			set:  func(b *bubble, faulty bool) { b.net.SetRefused("w", "b", faulty) },
			want: "it can't connect to b",
		},
		"Raft log is gone": {
			set: func(b *bubble, faulty bool) {
				from, to := logOf(b), logOf(b)+".moved"
				if !faulty {
					from, to = to, from
				}
				if err := os.Rename(from, to); err != nil {
					b.t.Fatal(err)
				}
			},
			want: "was removed",
		},
		"write fails": {
			set: func(b *bubble, faulty bool) {
				b.nodes["w"].disk.broken.Store(faulty)
				b.propose()
			},
			want: "not writable: input/output error", unwritable: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			inLedBubble(t, 1, func(t *testing.T, b *bubble) {
				if !b.countsOn("a", "w") || !b.countsOn("b", "w") || !b.countsOn("a", "a") || !b.countsOn("b", "b") {
					t.Fatalf("healthy: %+v, %+v", b.node("a").Status().Probes, b.node("b").Status().Probes)
				}
				term := b.node("a").Term()
				c.set(b, true)
				b.within(10*time.Second, "the fault shows", func() bool { return !b.countsOn("b", "w") })
				b.throughout(12*time.Second, "the fault shows", func() bool { return !b.countsOn("b", "w") })
				p := b.node("b").Status().Probes["w"]
				if !strings.Contains(p.Problem, c.want) || p.Reachable == c.unreachable || p.Unwritable != c.unwritable {
					t.Errorf("%+v, want %q", p, c.want)
				}
				c.set(b, false)
				b.within(10*time.Second, "the recovery shows", func() bool { return b.countsOn("b", "w") })
				if now := b.node("w").Term(); now != term {
					t.Errorf("term %d became %d", term, now)
				}
			})
		})
	}
}

func TestProbe_ReportsWhichDataNodesTheWitnessHears(t *testing.T) {
	inLedBubble(t, 1, func(t *testing.T, b *bubble) {
		hears := func(want string) func() bool {
			return func() bool { return strings.Join(b.node("b").Status().Probes["w"].Hears, " ") == want }
		}
		b.cut("a", "b")
		b.throughout(8*time.Second, "w hears both while a leads", hears("a b"))
		b.isolate("a")
		b.within(6*time.Second, "w hears only b", hears("b"))
		b.heal()
		b.cut("a", "b")
		b.within(6*time.Second, "w hears both", hears("a b"))
		b.throughout(8*time.Second, "w hears both while b leads", hears("a b"))
	})
}

func TestProbe_IgnoresShortOutage(t *testing.T) {
	inLedBubble(t, 1, func(t *testing.T, b *bubble) {
		b.isolate("w")
		time.AfterFunc(4*time.Second, b.heal)
		b.throughout(15*time.Second, "both count on w", func() bool {
			return b.countsOn("a", "w") && b.countsOn("b", "w")
		})
	})
}

func TestProbe_ReportsVolatileDirectoryToBothDataNodes(t *testing.T) {
	inLedBubble(t, 1, func(t *testing.T, b *bubble) {
		if !strings.HasPrefix(b.nodes["w"].cfg.Dir, "/dev/shm/") {
			testenv.Lacks(t, "a tmpfs at /dev/shm")
		}
		for _, name := range votertest.Names {
			if p := b.node(name).Status().Probes["w"]; !strings.Contains(p.Warning, "tmpfs") || p.Problem != "" {
				t.Errorf("on %s: %+v", name, p)
			}
		}
	})
}

func TestConnectRemedy_RejectedCertificateIsNoNetworkFault(t *testing.T) {
	var witness member.Peer
	witness.Name, witness.Raft = "w", "vps.example.org:2384"
	rejected := errors.New("read hello: remote error: tls: bad certificate")

	for err, want := range map[error]string{
		rejected: "vps.example.org:2384 rejects the certificate of b. If this persists, check that on b this address " +
			"resolves to w and",
		os.ErrDeadlineExceeded: "firewall",
	} {
		if got := connectRemedy("b", witness, err); !strings.Contains(got, want) {
			t.Errorf("connectRemedy(%v) = %q, want %q", err, got, want)
		}
	}
}
