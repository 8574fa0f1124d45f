package site

import (
	"net"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/net/dns/dnsmessage"

	"kineshim/integration/lab/testnet"
)

// The router resolves this name besides those of its web sites. Nothing has the address.
const (
	internetName    = "example.com"
	internetAddress = "203.0.113.7"
)

// remoteName is that of a host outside the site, as in the docs.
const remoteName = "vps.example.org"

const maxDNSMessageBytes = 1500

// serveDNS makes the router a name server. Its answers have a TTL of 0, so that no cache hides a
// broken resolver.
func (s *Site) serveDNS() {
	var conn net.PacketConn
	s.must(s.Net.In(testnet.Switch, func() (err error) {
		conn, err = net.ListenPacket("udp", router+":53")
		return err
	}))
	s.t.Cleanup(func() { s.must(conn.Close()) })

	go func() { // returns at Close
		for query := make([]byte, maxDNSMessageBytes); ; {
			n, client, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			if reply, err := replyTo(query[:n]); err == nil {
				_, _ = conn.WriteTo(reply, client) // the client reports a failure
			}
		}
	}()
}

func replyTo(query []byte) ([]byte, error) {
	var m dnsmessage.Message
	if err := m.Unpack(query); err != nil {
		return nil, err
	}

	m.Response, m.RecursionAvailable, m.Additionals = true, true, nil
	for _, q := range m.Questions {
		address := addressOf(q.Name)
		switch {
		case address == "":
			m.RCode = dnsmessage.RCodeNameError
		case q.Type == dnsmessage.TypeA:
			m.Answers = append(m.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
				Body:   &dnsmessage.AResource{A: netip.MustParseAddr(address).As4()},
			})
		}
	}
	return m.Pack()
}

// addressOf returns "" for a name that doesn't exist.
func addressOf(question dnsmessage.Name) string {
	name := strings.ToLower(strings.TrimSuffix(question.String(), "."))
	switch {
	case slices.Contains(webSites, name):
		return router
	case name == internetName:
		return internetAddress
	case name == remoteName:
		return testnet.RemoteAddress
	}
	return ""
}
