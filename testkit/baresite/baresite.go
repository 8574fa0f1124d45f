// Package baresite runs the two servers of a cluster as bare voters in this process, so that many
// clusters fit on one machine. They use real Raft, TLS and probes, and exchange full health reports in
// which every check passes. They have no database, and don't exchange settings.
package baresite

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/internal/timers"
	"kineshim/raftwitness"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
	"kineshim/status/alarm"
	"kineshim/status/collector"
	"kineshim/status/healthtest"
	"kineshim/status/members"
)

const (
	// promise is that of a cluster from kineshim init.
	promise = 500 * time.Millisecond
	// lifetime is that of the certificates, which nothing renews.
	lifetime = 365 * 24 * time.Hour
	// changeTimeout limits the attempts to change the record.
	changeTimeout = time.Minute
	retryDelay    = 50 * time.Millisecond
)

// Site is a cluster with the servers a and b, and a remote witness named w. One goroutine may use it.
type Site struct {
	ID string
	// Enrolment is the file for raftwitness join.
	Enrolment string

	dir string
	// host is the site's loopback address. The witness limits handshakes for each address.
	host      net.IP
	authority *pki.Authority
	servers   []member.Identity

	nodes []*raftwitness.Node
	stops []func() error
}

// New creates a site's files below parent, and starts nothing. witness is a host:port on loopback.
func New(parent, witness string) (*Site, error) {
	s := &Site{ID: member.NewClusterID()}
	s.host = net.IPv4(127, 1+rand.N[byte](254), rand.N[byte](255), 100+rand.N[byte](150))
	s.dir = filepath.Join(parent, s.ID)
	s.Enrolment = filepath.Join(s.dir, "w.json")

	var err error
	if s.authority, err = pki.NewAuthority(s.ID, time.Now()); err != nil {
		return nil, err
	}

	peers := []member.Peer{
		s.server("a", "23841"), s.server("b", "23842"),
		{Name: "w", ServerID: member.NewRemoteServerID("w"), Role: record.Witness, Raft: witness},
	}
	for _, p := range peers {
		id := member.Identity{
			ClusterID: s.ID, Name: p.Name, ServerID: p.ServerID, Role: p.Role, Founder: "a", Promise: promise, Peers: peers,
		}
		if err := s.enroll(id); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *Site) server(name, port string) member.Peer {
	return member.Peer{
		Name: name, ServerID: member.NewServerID(name), Role: record.Data,
		Raft: net.JoinHostPort(s.host.String(), port),
	}
}

func (s *Site) enroll(id member.Identity) error {
	e, err := id.Enrolment(s.authority, lifetime)
	if err != nil {
		return err
	}
	if id.Role == record.Data {
		s.servers = append(s.servers, id)
		return e.Save(filepath.Join(s.dir, id.Name))
	}

	encoded, err := json.Marshal(e)
	if err != nil {
		return err
	}
	return os.WriteFile(s.Enrolment, encoded, 0o600)
}

// Start runs both servers, and returns when they are paired. Call Stop even after an error.
func (s *Site) Start(ctx context.Context) error {
	for _, id := range s.servers {
		if err := s.startServer(id); err != nil {
			return err
		}
	}

	return s.drive(ctx, func(r *record.Record) *record.Command {
		switch {
		case !r.Initialized():
			return &record.Command{Kind: record.Init, Node: "a", ClusterID: s.ID, SystemID: 1, Members: s.servers[0].Members()}
		case r.Timeline == 0:
			return &record.Command{Kind: record.Timeline, Timeline: 1, SwitchLSN: 0x1000}
		case !r.Paired():
			return &record.Command{Kind: record.Pair, Node: "b", Timeline: 1}
		}
		return nil
	})
}

// ReplaceWitness enrolls the witness again, as shimctl witness replace does, and rewrites Enrolment.
func (s *Site) ReplaceWitness(ctx context.Context) error {
	serverID := member.NewRemoteServerID("w")
	err := s.drive(ctx, func(r *record.Record) *record.Command {
		old, _ := r.Member("w")
		if old.ServerID == serverID {
			return nil
		}
		if r.Paired() {
			return &record.Command{Kind: record.Solo}
		}
		return &record.Command{Kind: record.Replace, Node: "w", ServerID: serverID, OldServerID: old.ServerID}
	})
	if err != nil {
		return err
	}

	r, _ := s.nodes[0].Record()
	id, err := s.servers[0].Enrol(r, "w", func(string) string { return "" })
	if err != nil {
		return err
	}
	return s.enroll(id)
}

// drive makes the server a propose what next returns, until that is nil.
func (s *Site) drive(ctx context.Context, next func(*record.Record) *record.Command) (err error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()

	a, b := s.nodes[0], s.nodes[1]
	for {
		r, _ := a.Record()
		command := next(r)

		switch {
		case command == nil:
			return nil
		case b.Status().Leader:
			err = b.HandOver(ctx, "a")
		default:
			command.By, command.Epoch, command.AtUnixMilli = "a", r.Epoch, time.Now().UnixMilli()
			err = a.Propose(ctx, *command)
		}

		if !timers.Sleep(ctx, retryDelay) {
			return fmt.Errorf("cluster %s: %s: %w", s.ID, command.Kind, errors.Join(ctx.Err(), err))
		}
	}
}

// Term returns the Raft term, which each election increases. The site must be running.
func (s *Site) Term() uint64 { return s.nodes[0].Status().Term }

// ReachesWitness reports whether both servers' last probes found that the witness can vote.
func (s *Site) ReachesWitness() bool {
	return len(s.nodes) > 0 && !slices.ContainsFunc(s.nodes, func(n *raftwitness.Node) bool {
		probe := n.Status().Probes["w"]
		return !probe.Reachable || probe.Problem != ""
	})
}

// Stop stops the servers, if they are running.
func (s *Site) Stop() (err error) {
	for _, stop := range s.stops {
		err = errors.Join(err, stop())
	}
	s.nodes, s.stops = nil, nil
	return err
}

func (s *Site) startServer(id member.Identity) error {
	dir := filepath.Join(s.dir, id.Name)
	credentials, err := id.LoadCredentials(dir)
	if err != nil {
		return err
	}
	report := healthyReport(id.Name)
	state := &alarm.ClusterState{Serving: true, Armed: true}
	answer, err := json.Marshal(alarm.Answer{Cluster: state, Channels: []string{}})
	if err != nil {
		return err
	}
	ln, err := transport.Listen(context.Background(), id.Self().Raft)
	if err != nil {
		return err
	}

	log := slog.New(slog.DiscardHandler)
	listener := transport.NewListener(ln, log)
	started := time.Now()
	node, err := raftwitness.Open(raftwitness.Config{
		Dir: filepath.Join(dir, "raft"), Identity: id, Credentials: credentials, Listener: listener, Dial: s.dial, Log: log,
		Alarms: func() []byte { return answer },
		Report: func(known string) []byte { return members.EncodeReport(aged(report, started), id.Name, known) },
	})
	if err != nil {
		return errors.Join(err, listener.Close())
	}

	list := members.New(id)
	list.SetVoter(node)
	ctx, cancel := context.WithCancel(context.Background())
	var runErr error
	var wg sync.WaitGroup
	wg.Go(func() { runErr = node.Run(ctx) })
	wg.Go(func() { members.NewHealth(list).Run(ctx, func() health.Report { return report }) })

	s.nodes = append(s.nodes, node)
	s.stops = append(s.stops, func() error {
		cancel()
		wg.Wait()
		return errors.Join(runErr, listener.Close())
	})
	return nil
}

func (s *Site) dial(address string, timeout time.Duration) (net.Conn, error) {
	return (&net.Dialer{Timeout: timeout, LocalAddr: &net.TCPAddr{IP: s.host}}).Dial("tcp", address)
}

func healthyReport(self string) health.Report {
	all := []collector.Member{{Name: "a", Server: true, Primary: true}, {Name: "b", Server: true}, {Name: "w"}}
	return (&collector.Collector{Self: self}).Collect(time.Now(), healthtest.Passed("a", "b", "w"), all)
}

func aged(r health.Report, since time.Time) health.Report {
	r = slices.Clone(r)
	age := time.Since(since)
	for i := range r {
		r[i].Age = age
	}
	return r
}
