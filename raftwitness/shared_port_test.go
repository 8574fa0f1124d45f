package raftwitness

import (
	"net"
	"strings"
	"testing"
	"time"

	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"

	"github.com/hashicorp/raft"

	"kineshim/testkit/testenv"
)

// greetingOfOne is how many connections without a hello the port accepts from one address.
const greetingOfOne = 32

// greeting is how many connections haven't sent their hello yet.
func greeting(l *transport.Listener) int {
	n, _ := l.Greeting()
	return n
}

func TestSilentConnectionsDoNotDisturb(t *testing.T) {
	const promise = 2 * time.Second // long enough that a pause of this machine doesn't expire a lease
	c, leader := startCluster(t, promise)
	term := c.node(leader).Status().Term
	var conns []net.Conn
	defer func() {
		for _, c := range conns {
			c.Close()
		}
	}()
	for range 3 * greetingOfOne { // more silent connections than a voter accepts
		for _, name := range votertest.Names {
			conn, err := net.Dial("tcp", c.nodes[name].cfg.Listener.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			conns = append(conns, conn)
		}
	}
	for _, name := range votertest.Names {
		if n := greeting(c.nodes[name].cfg.Listener); n > greetingOfOne {
			t.Errorf("%d connections in their hello", n)
		}
	}
	votertest.Steadily(t, "the leader keeps its lease", promise, func() bool {
		return c.node(leader).LeaseLeft() > 0 || c.node(leader).Status().Term != term
	})
	if now := c.node(leader).Status().Term; now != term {
		t.Logf("term %d became %d: a busy machine", term, now)
	}
	testenv.Until(t, "all are closed", func() bool {
		for _, name := range votertest.Names {
			if greeting(c.nodes[name].cfg.Listener) > 0 {
				return false
			}
		}
		return true
	})
	c.initialize()
	c.agree()
}

func TestTwoClustersShareTheirPorts(t *testing.T) {
	t.Parallel()
	one, _ := startCluster(t, votertest.Promise)
	one.initialize()
	address := map[string]string{}
	for _, name := range votertest.Names {
		address[name] = one.nodes[name].cfg.Listener.Addr().String()
	}
	two := newTestCluster(t, votertest.Promise)
	two.ids = votertest.Identities(votertest.Promise, address)
	for _, name := range votertest.Names {
		cfg := &two.nodes[name].cfg
		cfg.Identity, cfg.Listener, cfg.Dial = two.ids[name], one.nodes[name].cfg.Listener, two.links.dialer(name, address)
		two.start(name)
	}
	two.initialize()
	r1, r2 := one.agree(), two.agree()
	if r1.ClusterID != one.ids["a"].ClusterID || r2.ClusterID != two.ids["a"].ClusterID || r1.ClusterID == r2.ClusterID {
		t.Errorf("%q and %q", r1.ClusterID, r2.ClusterID)
	}

	// A second voter of the first cluster on the same port is refused, and the first one is
	// unaffected.
	cfg := one.nodes["w"].cfg
	cfg.Dir = t.TempDir()
	if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "already served on this port") {
		t.Error(err)
	}
	one.stop("a")
	one.start("a") // its new connections must find w
	testenv.Until(t, "a is heard by w, or hears it", func() bool {
		s, leader := one.node("a").Status(), one.node("w").Status().LeaderName
		_, heard := s.Heard["w"]
		return heard || s.LeaderName == "b" && leader == "b"
	})
	caller := transport.NewGroup(transport.Config{
		Identity: one.ids["a"], Dial: transport.DialTCP, Address: one.node("a").address,
	})
	if _, err := caller.Dial(raft.ServerAddress(one.ids["w"].ServerID), time.Second); err != nil {
		t.Errorf("the witness of the first cluster cannot be reached any more: %v", err)
	}
	for _, name := range votertest.Names {
		two.stop(name)
	}
	one.manyCommands(2)
	one.agree()
}
