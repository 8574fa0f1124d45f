package podnetwork

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"kineshim/internal/timers"
)

// tries is how often a pod is queried, since UDP may lose a packet.
const tries = 3

// query asks for a name in the cluster's domain. CoreDNS would forward any other, and without
// internet its reply would come too late.
func query(clusterDomain string) ([]byte, error) {
	name, err := dnsmessage.NewName("kubernetes.default.svc." + strings.TrimSuffix(clusterDomain, ".") + ".")
	if err != nil {
		return nil, err
	}

	question := dnsmessage.Question{Name: name, Type: dnsmessage.TypeA, Class: dnsmessage.ClassINET}
	return (&dnsmessage.Message{Questions: []dnsmessage.Question{question}}).Pack()
}

// anyReplies queries the pods concurrently.
func (c *checker) anyReplies(ctx context.Context, pods []netip.Addr, query []byte) bool {
	replied := make([]bool, len(pods))
	var queries sync.WaitGroup
	for i, pod := range pods {
		queries.Go(func() { replied[i] = c.replies(ctx, pod, query) })
	}
	queries.Wait()
	return slices.Contains(replied, true)
}

// replies accepts any datagram from the pod, even an error code or a late reply to an earlier try.
// An ICMP error doesn't count, because a firewall may have sent it.
func (c *checker) replies(ctx context.Context, pod netip.Addr, query []byte) bool {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(pod, c.dnsPort)))
	if err != nil { // there is no route
		return false
	}
	defer conn.Close()

	for range tries {
		deadline := time.Now().Add(c.tryTimeout)
		if exchange(conn, query, deadline) == nil {
			return true
		}
		if !timers.Sleep(ctx, time.Until(deadline)) { // an ICMP error arrives at once
			break
		}
	}
	return false
}

func exchange(conn net.Conn, query []byte, deadline time.Time) error {
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}
	if _, err := conn.Write(query); err != nil {
		return err
	}
	_, err := conn.Read(make([]byte, 1)) // the rest is discarded
	return err
}
