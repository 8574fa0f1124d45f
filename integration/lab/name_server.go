package lab

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"

	"kineshim/integration/harness/cluster"
)

// ownResolver makes the nodes use the name server on the foreign host.
func ownResolver(ctx context.Context, dir string, o *cluster.Options) error {
	p := resolverPlace{o.Place, filepath.Join(dir, "resolv.conf")}
	o.Place = p
	return errors.Join(Settings("")(ctx, dir, o),
		os.WriteFile(p.conf, []byte("nameserver "+p.Address(foreign)+"\n"), 0o644))
}

// resolverPlace gives each node a mount namespace with its own /etc/resolv.conf.
type resolverPlace struct {
	cluster.Place
	conf string
}

func (p resolverPlace) Enter(node string) error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return err
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return err
	}
	return errors.Join(unix.Mount(p.conf, "/etc/resolv.conf", "", unix.MS_BIND, ""), p.Place.Enter(node))
}

func hostName(node string) string { return "srv-" + node + ".test" }

// nameServer is a DNS server that knows the nodes' names.
type nameServer struct {
	addresses sync.Map // netip.Addr by name
	// silent makes it drop queries, like a machine that is off.
	silent atomic.Bool
}

func (s *nameServer) set(node, address string) {
	s.addresses.Store(hostName(node), netip.MustParseAddr(address))
}

// startNameServer serves DNS on the foreign host until stop is called.
func (t *Trial) startNameServer() (s *nameServer, stop func()) {
	s = new(nameServer)
	for _, node := range cluster.Nodes {
		s.set(node, t.Net.Address(node))
	}
	var conn net.PacketConn
	t.Must(t.Net.In(foreign, func() (err error) {
		conn, err = net.ListenPacket("udp", net.JoinHostPort(t.Net.Address(foreign), "53"))
		return err
	}))
	var serving sync.WaitGroup
	serving.Go(func() {
		for buf := make([]byte, 1500); ; {
			n, from, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			if answer, err := s.answer(buf[:n]); err == nil && !s.silent.Load() {
				conn.WriteTo(answer, from)
			}
		}
	})
	return s, func() { conn.Close(); serving.Wait() }
}

func (s *nameServer) answer(query []byte) ([]byte, error) {
	var m dnsmessage.Message
	if err := m.Unpack(query); err != nil || len(m.Questions) != 1 {
		return nil, errors.New("not a query")
	}
	m.Response, m.Authoritative, m.RecursionAvailable, m.Additionals = true, true, true, nil
	q := m.Questions[0]
	header := dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}
	stored, _ := s.addresses.Load(strings.TrimSuffix(q.Name.String(), "."))
	switch addr, known := stored.(netip.Addr); {
	case !known:
		m.RCode = dnsmessage.RCodeNameError
	case q.Type == dnsmessage.TypeA && addr.Is4():
		m.Answers = []dnsmessage.Resource{{Header: header, Body: &dnsmessage.AResource{A: addr.As4()}}}
	case q.Type == dnsmessage.TypeAAAA && addr.Is6():
		m.Answers = []dnsmessage.Resource{{Header: header, Body: &dnsmessage.AAAAResource{AAAA: addr.As16()}}}
	}
	return m.Pack()
}
