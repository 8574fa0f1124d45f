package vip

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A client that waits for an answer from a dead machine learns from the new holder that its
// connection has ended.
func TestTickle_ClientsOfDeadHolderReconnect(t *testing.T) {
	s := newSegment(t, "a", "b", "c")
	for _, v := range both {
		s.ip("a", "addr add "+netip.PrefixFrom(v, v.BitLen()).String()+" dev eth0 nodad")
	}
	holder := s.start("a", "silent 7778")
	<-holder.lines // it is listening
	waiting := s.start("c", "waiting "+vip4.String()+","+vip6.String()+" 7778")
	var clients []string
	for range both {
		clients = append(clients, <-waiting.lines)
	}
	s.ip("a", "link set eth0 down") // as in a power loss: it sends nothing anymore
	for _, v := range both {
		s.ip("b", "addr add "+netip.PrefixFrom(v, v.BitLen()).String()+" dev eth0 nodad")
		// As the announcement does.
		s.ip("c", "neigh replace "+v.String()+" lladdr "+s.mac("b")+" dev eth0 nud reachable")
	}
	began := time.Now()
	s.start("b", "tickle "+strings.Join(clients, ","))
	for range both {
		select {
		case line := <-waiting.lines:
			t.Logf("after %v: %s", time.Since(began).Round(time.Millisecond), line)
			if !strings.Contains(line, "reset by peer") {
				t.Error("not reset")
			}
		case <-time.After(20 * time.Second):
			t.Fatal("a client is still waiting")
		}
	}
}

// silentHelper accepts connections to a port and never answers.
func silentHelper(port string) {
	ln, err := net.Listen("tcp", ":"+port)
	if err != nil {
		panic(err)
	}
	fmt.Println("listens")
	for {
		if _, err := ln.Accept(); err != nil {
			return
		}
	}
}

// waitingHelper connects to each address, prints its own end of the connection, waits, and prints
// how it ended.
func waitingHelper(arg string) {
	dialer := net.Dialer{Timeout: 10 * time.Second, KeepAlive: -1} // a keep-alive would cause a reset too
	addresses, port, _ := strings.Cut(arg, " ")
	for a := range strings.SplitSeq(addresses, ",") {
		conn, err := dialer.Dial("tcp", net.JoinHostPort(a, port))
		if err != nil {
			panic(err)
		}
		fmt.Println(conn.LocalAddr())
		go func() {
			_, err := conn.Read(make([]byte, 1))
			fmt.Println(err)
		}()
	}
	_, _ = io.Copy(io.Discard, os.Stdin) // until the test is over
}

// tickleHelper notifies the clients, as the new holder of the addresses.
func tickleHelper(clients string) {
	all := map[netip.Addr][]Connection{}
	for c := range strings.SplitSeq(clients, ",") {
		client := netip.MustParseAddrPort(c)
		at := vip4
		if client.Addr().Is6() {
			at = vip6
		}
		all[at] = append(all[at], Connection{netip.AddrPortFrom(at, 7778), client})
	}

	var k Kernel
	for at, connections := range all {
		if err := k.Tickle(at, connections); err != nil {
			panic(err)
		}
	}
	fmt.Println("sent")
}

// This includes connections of other programs, and those that have not been accepted yet.
func TestKernel_ResetsConnectionsBeforeRemoval(t *testing.T) {
	s := newSegment(t, "a", "b", "c")
	a, b := s.pair()
	s.serve("a", a)
	holder := s.start("a", "silent 7778")
	<-holder.lines
	holder.signal(syscall.SIGSTOP) // it accepts nothing
	waiting := s.start("c", "waiting "+vip4.String()+","+vip6.String()+" 7778")
	for range both {
		<-waiting.lines
	}
	a.say("close")
	b.say("serve")
	for range both {
		select {
		case line := <-waiting.lines:
			if !strings.Contains(line, "reset by peer") {
				t.Error(line)
			}
		case <-time.After(20 * time.Second):
			t.Fatal("a client is still waiting")
		}
	}
}
