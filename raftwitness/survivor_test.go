package raftwitness

import (
	"io"
	"net"
	"strings"
	"testing"

	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

// a was off when it was replaced. The others have a new certificate authority since then, so they
// can't notify it.
func TestSurvivor_ReplacedNodeDetectsServingCluster(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	c.secure(votertest.NewAuthority(t, c.ids["a"].ClusterID))
	for _, name := range votertest.Names {
		c.start(name)
	}
	c.initialize()
	c.agree()
	survives := func(when, server, doubt string) {
		t.Helper()
		// On a busy machine, some answers take longer than an operator should wait.
		testenv.Until(t, when, func() bool {
			s, err := c.node("a").Survivor()
			return s == server && (err == nil) == (doubt == "") && (err == nil || strings.Contains(err.Error(), doubt))
		})
	}
	survives("in the cluster", c.ids["b"].ServerID, "")
	old := c.nodes["a"].cfg.Credentials
	for _, name := range votertest.Names {
		c.stop(name)
	}
	c.secure(votertest.NewAuthority(t, c.ids["a"].ClusterID))
	c.nodes["a"].cfg.Credentials = old
	for _, name := range votertest.Names {
		c.start(name)
	}
	survives("replaced", "", c.ids["b"].ServerID+" answers at "+votertest.Peer(t, c.ids["a"], "b").Raft)
	testenv.Until(t, "the status has the likely reason", func() bool {
		return strings.Contains(c.node("a").Status().Apart["b"], "this node has probably been replaced")
	})
	c.stop("b")
	c.nodes["b"].cfg.Listener.Close()
	survives("the witness alone", "", c.ids["w"].ServerID+" answers at")
	c.nodes["w"].cfg.Listener.Close()
	survives("nobody answers", "", "")
}

func TestSurvivor_DoubtsAnyResponder(t *testing.T) {
	t.Parallel()
	for name, answer := range map[string]func(net.Conn){
		"it accepts, and hangs": func(c net.Conn) { io.Copy(io.Discard, c) },
		"it hangs up":           func(net.Conn) {},
		"it is a foreign program": func(c net.Conn) {
			io.WriteString(c, "220 mail.example.org ESMTP\r\n")
			io.Copy(io.Discard, c)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTestCluster(t, votertest.Promise)
			c.secure(votertest.NewAuthority(t, c.ids["a"].ClusterID))
			c.nodes["w"].cfg.Listener.Close()
			c.nodes["b"].cfg.Listener.Close()
			ln, err := net.Listen("tcp", votertest.Peer(t, c.ids["a"], "b").Raft)
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()
			go func() { // ends with ln
				for {
					conn, err := ln.Accept()
					if err != nil {
						return
					}
					go func() { defer conn.Close(); answer(conn) }()
				}
			}()
			c.start("a")
			if s, err := c.node("a").Survivor(); s != "" || err == nil ||
				!strings.Contains(err.Error(), "something answers at "+ln.Addr().String()) {
				t.Errorf("%q, %v", s, err)
			}
		})
	}
}
