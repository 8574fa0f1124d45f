package raftwitness

import (
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/transport/link"
	"kineshim/raftwitness/votertest"
	"kineshim/raftwitness/votertest/scripted"
	"kineshim/testkit/memnet"
	"kineshim/testkit/testenv"

	"github.com/hashicorp/raft"
)

func neverDials(t *testing.T) dialFunc {
	return func(address string, _ time.Duration) (net.Conn, error) {
		t.Errorf("the remote witness dials %s", address)
		return nil, net.ErrClosed
	}
}

func (b *bubble) makeRemote() {
	votertest.MakeRemote(b.ids)
	b.nodes["w"].cfg.Identity, b.nodes["w"].cfg.Dial = b.ids["w"], neverDials(b.t)
	b.net.SetFar("w", memnet.FarLink{RoundTrip: 40 * time.Millisecond})
}

func inRemoteBubble(t *testing.T, test func(*testing.T, *bubble)) {
	inLedBubble(t, 1, test, (*bubble).makeRemote)
}

// linkOf returns a data node's end of its link.
func (b *bubble) linkOf(name string) *link.Link { return b.node(name).group.Link(b.ids["w"].ServerID) }

func (b *bubble) bothCountOnWitness() bool { return b.countsOn("a", "w") && b.countsOn("b", "w") }

func TestLink_LossShortensNeitherPromiseNorLease(t *testing.T) {
	inRemoteBubble(t, func(t *testing.T, b *bubble) {
		term := b.node("a").Term()
		b.cut("a", "b") // b campaigns, and a's lease depends on the witness

		for range 10 {
			b.linkOf("a").Conn().Close()
			b.throughout(2*time.Second, "a keeps its lease", func() bool {
				return b.node("a").LeaseLeft() > 0 && b.node("w").Term() == term
			})
		}
	})
}

func TestLink_HalfOpenIsReplacedWithoutAFalseAlarm(t *testing.T) {
	inRemoteBubble(t, func(t *testing.T, b *bubble) {
		for range 30 {
			server := votertest.Names[b.rng.IntN(2)]
			old, directions := b.linkOf(server), 1+b.rng.IntN(3)
			if directions&1 != 0 {
				b.net.Forget(server, "w")
			}
			if directions&2 != 0 {
				b.net.Forget("w", server)
			}

			watch := 10*time.Second + time.Duration(b.rng.Int64N(int64(inTouchProbeEvery)))
			b.throughout(watch, "both count on w", b.bothCountOnWitness)
			if now := b.linkOf(server); now == nil || now == old {
				t.Fatalf("%s has no new link", server)
			}
		}
	})
}

// b's pool has a connection from its time as the leader, which the router forgets.
func TestLink_LossDropsRaftsIdleConnections(t *testing.T) {
	inLedBubble(t, 1, func(t *testing.T, b *bubble) {
		for _, from := range []string{"a", "b"} {
			if err := b.node(from).HandOver(t.Context(), other(from)); err != nil {
				t.Fatal(err)
			}
			b.watch(3 * time.Second)
		}

		b.net.Forget("b", "w")
		b.watch(link.MaxSilence + time.Second)

		b.stop("a", true, false)
		b.within(3*defaultPromise, "b wins its first election", func() bool { return b.node("b").LeaseLeft() > 0 })
	}, (*bubble).makeRemote, (*bubble).makeClocksExact)
}

func TestProbe_RehearsesANewConnectionToARemoteWitness(t *testing.T) {
	var dials atomic.Int32
	countDials := func(b *bubble) {
		b.nodes["b"].cfg.Dial = func(address string, timeout time.Duration) (net.Conn, error) {
			dials.Add(1)
			return b.net.Dialer("b")(address, timeout)
		}
	}

	inLedBubble(t, 1, func(t *testing.T, b *bubble) {
		dials.Store(0)
		b.throughout(2*rehearseEvery+10*time.Second, "both count on w", b.bothCountOnWitness)
		if n := dials.Swap(0); n != 2 {
			t.Errorf("%d new connections in two minutes", n)
		}

		b.linkOf("b").Conn().Close()
		b.within(2*probeEvery, "a new link, and a direct probe", func() bool { return dials.Load() >= 2 })
		b.watch(2 * probeEvery)

		b.net.SetRefused("b", "w", true)
		shows := func() bool { return !b.countsOn("b", "w") && b.linkOf("b") != nil }
		b.within(rehearseEvery+10*time.Second, "the fault shows despite the link", shows)
		b.throughout(20*time.Second, "the fault shows despite the link", shows)

		b.net.SetRefused("b", "w", false)
		b.within(probeEvery, "the recovery shows", b.bothCountOnWitness)
	}, (*bubble).makeRemote, countDials)
}

func TestProbe_NamesAServerWithoutALink(t *testing.T) {
	for _, older := range []string{"a", "b"} {
		rollBack := func(b *bubble) {
			b.nodes[older].cfg.Older = &OlderVersion{Claims: func(*incarnation.Claim) {}, Decode: record.Decode}
		}

		inLedBubble(t, 1, func(t *testing.T, b *bubble) {
			shows := func() bool { return strings.Contains(b.node("b").Status().Probes["w"].Problem, older+" keeps no link") }
			b.within(15*time.Second, "the standby names "+older, shows)
			b.throughout(20*time.Second, "the standby names "+older, shows)
			if got := b.node(other(older)).SideChannel().AskWitnessAboutPeer(); got != transport.Heard {
				t.Errorf("%s is %q", older, got)
			}

			b.stop(older, false, false)
			b.nodes[older].cfg.Older = nil
			b.start(older)
			b.within(10*time.Second, "the upgrade helps", b.bothCountOnWitness)
		}, (*bubble).makeRemote, rollBack)
	}
}

func TestAskWitnessAboutPeer_RemoteWitnessAsksOverTheLink(t *testing.T) {
	inRemoteBubble(t, func(t *testing.T, b *bubble) {
		says := func(want transport.Sighting) func() bool {
			return func() bool { return b.node("a").SideChannel().AskWitnessAboutPeer() == want }
		}
		b.throughout(linksOpenWithin, "b is heard", says(transport.Heard))

		b.stop("w", true, false)
		b.start("w")
		b.throughout(2*linksOpenWithin, "b isn't silent after the witness's reboot", func() bool {
			return b.node("w").SideChannel().pingPeerOf(b.ids["a"].ServerID) != transport.Silent
		})

		b.stop("b", true, false)
		b.throughout(30*time.Second, "b is silent", says(transport.Silent))

		b.stop("w", false, false)
		b.start("w")
		b.throughout(linksOpenWithin-time.Second, "the witness has just started", says(transport.Unknown))
		b.within(2*time.Second, "b is silent", says(transport.Silent))
	})
}

// startRemoteCluster starts real voters with TLS, and waits for their links.
func startRemoteCluster(t *testing.T) *testCluster {
	c := newTestCluster(t, time.Second)
	votertest.MakeRemote(c.ids)
	c.nodes["w"].cfg.Identity, c.nodes["w"].cfg.Dial = c.ids["w"], neverDials(t)
	c.secure(votertest.NewAuthority(t, c.ids["a"].ClusterID))
	for _, name := range votertest.Names {
		c.start(name)
	}

	c.initialize()
	c.agreeUnder("a")
	testenv.Until(t, "both have a link", func() bool { return c.linkFrom("a") != nil && c.linkFrom("b") != nil })
	return c
}

// linkFrom returns the witness's end of a link.
func (c *testCluster) linkFrom(name string) *link.Link {
	return c.node("w").group.Link(c.ids[name].ServerID)
}

func TestLink_CopyDoesNotEvictItsOriginal(t *testing.T) {
	t.Parallel()
	c := startRemoteCluster(t)
	original := c.linkFrom("b")

	cfg := c.nodes["b"].cfg
	cfg.Dir, cfg.Listener = c.copyOf("b"), scripted.Listen(t, "copy")
	cfg.Dial = func(address string, timeout time.Duration) (net.Conn, error) {
		if address != c.ids["w"].Self().Raft {
			return nil, net.ErrClosed // only the witness can detect it
		}
		return transport.DialTCP(address, timeout)
	}
	c.nodes["copy"] = &testNode{name: "copy", cfg: cfg}
	defer c.stop("copy")
	c.start("copy")

	testenv.Until(t, "the witness refuses the copy", func() bool {
		return strings.Contains(c.node("w").Status().Apart["b"], "has a copy of its directory")
	})
	if c.linkFrom("b") != original || c.node("b").Void() != nil {
		t.Error("the original was disturbed")
	}
}

func TestLink_ReplacedWitnessIsDisconnectedAndNotified(t *testing.T) {
	t.Parallel()
	c := startRemoteCluster(t)

	c.replaceInRecord("w")

	c.becomesVoid("w", incarnation.Superseded)
	testenv.Until(t, "both links are closed", func() bool { return c.linkFrom("a") == nil && c.linkFrom("b") == nil })
}

// Otherwise it would elect b, which has missed that a went solo.
func TestDismissal_RestoredRemoteWitnessBecomesVoid(t *testing.T) {
	t.Parallel()
	c := startRemoteCluster(t)
	snapshot := c.copyOf("w")
	c.stop("b")
	c.propose(record.Command{Kind: record.Solo, By: "a"})
	c.heldBy("w")

	c.stop("w")
	c.putBack("w", snapshot)
	c.start("w")

	c.becomesVoid("w", incarnation.Restored)
}

func TestDismissal_LateNoticeSparesTheNextRun(t *testing.T) {
	inRemoteBubble(t, func(t *testing.T, b *bubble) {
		notice := transport.GiveUp{Why: "a late reply", Breach: incarnation.Restored, Nonce: b.node("w").claim().Nonce}
		b.stop("w", false, false)
		b.start("w")

		if _, err := b.node("a").send(b.ids["w"].Self().Member, notice); err != nil || b.node("w").Void() != nil {
			t.Errorf("error %v, void %v", err, b.node("w").Void())
		}
	})
}

func TestLink_WitnessOnSiteDialsIfItsLinkIsHalfOpen(t *testing.T) {
	inLedBubble(t, 1, func(t *testing.T, b *bubble) {
		b.net.Forget("b", "w")

		conn, err := b.node("w").group.Dial(raft.ServerAddress(b.ids["b"].ServerID), time.Second)
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
	})
}
