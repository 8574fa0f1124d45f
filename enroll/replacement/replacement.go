// Package replacement enrolls the machines that replace members, with a file or a token, and makes
// this node follow a member to its new address.
package replacement

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"sync"
	"time"

	"kineshim/enroll/certs"
	"kineshim/enroll/passwords"
	"kineshim/failover/control"
	"kineshim/failover/datanode"
	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/netio/connlimit"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/record"
	"kineshim/k3s/k3ssetup"
	pb "kineshim/proto"
	"kineshim/raftwitness"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"

	"google.golang.org/grpc/status"
)

// Config has the parts of the node that a replacement involves.
type Config struct {
	Node config.Node
	// SharedSettings returns the YAML that a new server copies into its file.
	SharedSettings func() (string, error)
	// PostgresBuild describes this node's PostgreSQL.
	PostgresBuild func() join.Build
	Identity      member.Identity
	Agent         *datanode.Node
	Voter         *raftwitness.Node
	Renewer       *certs.Renewer
	Hosts         *hostcache.Cache
	PeerLimit     *connlimit.Limiter
	Log           *slog.Logger
}

// Service is the node's control.Enroller, and the join.Cluster behind its tokens.
type Service struct {
	cfg    Config
	tokens join.Replacements

	mu sync.Mutex // guards current
	// current is the configuration after the moves since the start.
	current config.Node
}

// New returns a service that accepts tokens on the Raft port until ctx is done.
func New(ctx context.Context, cfg Config, port *transport.Listener) *Service {
	s := &Service{cfg: cfg, current: cfg.Node}
	s.tokens = join.Replacements{Dir: cfg.Node.DataDir, Cluster: cluster{s}, Log: cfg.Log}
	port.Receive(cfg.Identity.ClusterID, join.ReplaceProtocol, s.tokens.TLS(),
		func(_ context.Context, c net.Conn) { s.tokens.Serve(ctx, c) })
	return s
}

// NewServerID is part of control.Enroller.
func (s *Service) NewServerID(name string, remote bool) string {
	if remote {
		return member.NewRemoteServerID(name)
	}
	return member.NewServerID(name)
}

// Enroll is part of control.Enroller.
func (s *Service) Enroll(rec *record.Record, q *pb.ReplaceRequest, r *pb.ReplaceResponse) error {
	m, _ := rec.Member(q.Node)
	if m.Role == record.Data { // the old node's disk has the CA's key
		s.cfg.Renewer.RenewCAFor(m.Name)
	}
	if err := s.move(m.Name, q.Address); err != nil {
		return err
	}
	if !q.NoFile {
		e, err := s.enrollment(rec, m.Name, nil)
		if err == nil {
			r.Enrolment, err = json.MarshalIndent(e, "", "  ")
		}
		if err != nil {
			return err
		}
		r.Enrolment = append(r.Enrolment, '\n')
	}
	if q.TokenValidMs <= 0 || m.Remote() { // a token's holder must dial this node
		return nil
	}
	return s.invite(m, join.Terms{WithFile: !q.NoFile}, q, r)
}

// Defer is part of control.Enroller.
func (s *Service) Defer(q *pb.ReplaceRequest, r *pb.ReplaceResponse) error {
	rec, _ := s.cfg.Voter.Record()
	m, _ := rec.Member(q.Node)
	// Then the caller is the replaced machine, whose connection is about to be closed.
	if m.Lost || !s.cfg.Voter.Joined(m.ServerID) {
		return fmt.Errorf("%s was already replaced: run this on %s", m.Name, s.cfg.Node.Name)
	}
	return s.invite(m, join.Terms{Deferred: true}, q, r)
}

func (s *Service) invite(m record.Member, terms join.Terms, q *pb.ReplaceRequest, r *pb.ReplaceResponse) error {
	terms.Operator, terms.Address = q.Operator, q.Address
	t, err := s.tokens.Invite(s.cfg.Identity.ClusterID, m, terms, s.cfg.Node.Self().Raft,
		time.Duration(q.TokenValidMs)*time.Millisecond, time.Now())
	if err != nil {
		return err
	}
	r.Token, r.TokenExpiresUnixMilli = t.String(), t.Expires.UnixMilli()
	return nil
}

// members returns the members' current addresses. The caller must not modify them.
func (s *Service) members() map[string]config.Member {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current.Members
}

// identity returns the identity that the record gives the member, with everyone's current addresses.
func (s *Service) identity(rec *record.Record, name string) (member.Identity, error) {
	own, members := s.cfg.Identity, s.members()
	own.Peers = nil
	for _, p := range s.cfg.Identity.Peers {
		at := members[p.Name]
		p.Raft, p.Peer, p.Postgres = at.Raft, at.Peer, at.Postgres
		own.Peers = append(own.Peers, p)
	}
	return own.Enrol(rec, name, func(name string) string { return members[name].Raft })
}

// enrollment creates the member's enrollment. Without a certificate request, it includes a new key.
func (s *Service) enrollment(rec *record.Record, name string, request []byte) (e member.Enrolment, err error) {
	id, err := s.identity(rec, name)
	if err == nil {
		e, err = s.cfg.Renewer.Store.Enroll(id, request)
	}
	if err != nil || id.Role != record.Data {
		return e, err
	}
	dataDir := s.cfg.Node.DataDir
	if e.Secrets, err = fsutil.ReadFile(filepath.Join(dataDir, passwords.File)); err != nil {
		return e, fmt.Errorf("read the cluster's secrets: %w", err)
	}
	if e.K3s, err = k3ssetup.ReadEncoded(dataDir); err != nil {
		return e, err
	}
	e.Settings, err = s.cfg.SharedSettings()
	return e, err
}

// cluster implements join.Cluster.
type cluster struct{ *Service }

func (c cluster) View() (join.View, error) {
	self, in := c.cfg.Node.Name, &c.cfg.Agent.View().In
	switch rec := in.Record; {
	case in.Raft.Void != "":
		return join.View{}, fmt.Errorf("%s, which issued this token, is no longer a member", self)
	case rec.Initialized() && rec.Primary != self:
		return join.View{}, fmt.Errorf("%s issued this token, but %s is the primary now", self, rec.Primary)
	case !rec.Initialized() || !in.Raft.Leads():
		return join.View{}, join.NotYet(self + " has no majority at the moment: see shimctl status there")
	}
	id, err := c.identity(in.Record, self)
	if err != nil {
		return join.View{}, err
	}
	view := join.View{Primary: self, Members: id.Peers, PostgresMajor: c.cfg.Agent.Postgres.Major()}
	if view.PostgresMajor == 0 {
		return view, join.NotYet("PostgreSQL has not started on " + self)
	}
	view.Build = c.cfg.PostgresBuild()
	for _, v := range c.cfg.Agent.VIPStates() {
		if address, err := netip.ParseAddr(v.Address); err == nil {
			view.VIPs = append(view.VIPs, address)
		}
	}
	view.Settings, err = c.cfg.SharedSettings()
	return view, err
}

func (c cluster) Joined(serverID string) bool { return c.cfg.Voter.Joined(serverID) }

func (c cluster) RenewCA(name string) { c.cfg.Renewer.RenewCAFor(name) }

func (c cluster) Replace(ctx context.Context, oldServerID string, next member.Peer, t join.Terms) error {
	q := &pb.ReplaceRequest{Node: next.Name, Alive: t.Deferred,
		Operator: t.Operator + ", whose token was used at " + join.HostOf(next.Raft)}
	rec, _ := c.cfg.Voter.Record()
	// An address in the record overrides configurations, so it is only put there if needed.
	if m, _ := rec.Member(next.Name); m.Address != "" || next.Raft != c.members()[next.Name].Raft {
		q.Address = next.Raft
	}
	if err := control.ReplaceAs(ctx, c.cfg.Agent, q, oldServerID, next.ServerID); err != nil {
		return join.NotYet(status.Convert(err).Message())
	}
	return nil
}

func (c cluster) Enroll(p member.Peer, request []byte) (member.Enrolment, error) {
	rec, _ := c.cfg.Voter.Record()
	if _, ok := rec.Voter(p.ServerID); !ok {
		return member.Enrolment{}, fmt.Errorf("%s was replaced again in the meantime", p.Name)
	}
	if err := c.move(p.Name, p.Raft); err != nil {
		return member.Enrolment{}, err
	}
	return c.enrollment(rec, p.Name, request)
}
