package enroll

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"time"

	"kineshim/enroll/passwords"
	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/pki"
	"kineshim/internal/process/service"
	"kineshim/k3s/k3ssetup"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// membersPoll is how often the founding node checks whether both other members have joined.
const membersPoll = 500 * time.Millisecond

// WaitForMembers runs on the founding node. It serves the other two members while they join, and
// then enrolls this node.
func WaitForMembers(ctx context.Context, path string, cfg config.Node,
	systemd *service.Notifier, log *slog.Logger) error {
	store := join.Store{Dir: cfg.DataDir}
	f, err := store.Load()
	if err != nil {
		return err
	}
	credentials, err := pki.Load(member.CertificatesDir(cfg.DataDir),
		member.Identity{ClusterID: f.Cluster, ServerID: f.Founder.ServerID, Role: f.Founder.Role}.Subject())
	if err != nil {
		return err
	}
	h, err := NewHost(ctx, path, cfg, nil, log)
	if err != nil {
		return err
	}
	hosts := hostcache.Open(cfg.DataDir, log)
	defer hosts.Close()
	if err := hosts.AwaitName(ctx, f.Founder.Raft, systemd); err != nil {
		return err
	}
	ln, err := hosts.Listen(ctx, f.Founder.Raft, transport.Listen)
	if err != nil {
		return err
	}
	l := transport.NewListener(ln, log)
	defer l.Close()
	l.Receive(f.Cluster, join.Protocol, credentials.AnonymousServer(join.Protocol), h.Serve)
	stop, err := serveWaitingStatus(cfg, store)
	if err != nil {
		return err
	}
	defer stop()
	log.Info("waiting for the other members to join", "cluster", f.Cluster, "at", f.Founder.Raft)
	systemd.Ready()
	for t := time.NewTicker(membersPoll); ; {
		if f, err = store.Load(); err != nil {
			return err
		}
		if f.Complete() {
			log.Info("all members have joined", "cluster", f.Cluster, "members", strings.Join(names(f.Peers()), " "))
			return f.Identity(f.Founder).Save(cfg.DataDir)
		}
		systemd.Heartbeat()
		systemd.Status(waitingFor(f))
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.C:
		}
	}
}

func names(peers []member.Peer) []string {
	var out []string
	for _, p := range peers {
		out = append(out, p.Name)
	}
	return out
}

// waitingFor returns which members the founding node is waiting for.
func waitingFor(f *join.Bootstrap) string {
	var who []string
	for _, role := range f.Missing() {
		who = append(who, "the "+join.Words(role))
	}
	return "The cluster is being created: waiting for " + strings.Join(who, " and ") + " to join"
}

// waitingStatus is the progress on one line, because shimctl prints a node's error on one line.
func waitingStatus(f *join.Bootstrap, now time.Time) string {
	return fmt.Sprintf("%s. So far: %s. For new tokens: kineshim token",
		waitingFor(f), strings.Join(membersSoFar(f, now), "; "))
}

// serveWaitingStatus answers every request of shimctl with the progress, until the node runs.
func serveWaitingStatus(cfg config.Node, store join.Store) (stop func(), err error) {
	ln, err := ListenControl(cfg.ControlSocket)
	if err != nil {
		return nil, fmt.Errorf("control_socket: %w", err)
	}
	s := grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
		f, err := store.Load()
		if err != nil {
			return status.Error(codes.Internal, err.Error())
		}
		return status.Error(codes.FailedPrecondition, waitingStatus(f, time.Now()))
	}))
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(ln) // returns after Stop
	}()
	return func() { s.Stop(); <-done }, nil
}

// NewHost creates the server that enrolls machines with a token. currentServerID returns a member's
// current server ID; nil: the cluster isn't complete yet.
func NewHost(ctx context.Context, path string, cfg config.Node, currentServerID func(string) (string, bool),
	log *slog.Logger) (*join.Server, error) {
	authority, err := pki.LoadAuthority(member.CertificatesDir(cfg.DataDir))
	if err != nil {
		return nil, err
	}
	secrets, err := fsutil.ReadFile(filepath.Join(cfg.DataDir, passwords.File))
	if err != nil {
		return nil, fmt.Errorf("read the cluster's secrets: %w", err)
	}
	pg, err := nodeSetup{cfg: cfg}.localPostgres(ctx)
	if err != nil {
		return nil, err
	}
	major, err := pg.MajorVersion(ctx)
	if err != nil {
		return nil, err
	}
	var vips []netip.Addr
	for _, v := range cfg.VIPs {
		p, err := v.Prefix()
		if err != nil {
			return nil, err
		}
		vips = append(vips, p.Addr())
	}
	return &join.Server{
		Store: join.Store{Dir: cfg.DataDir}, Authority: authority, Lifetime: cfg.CertificateLifetime,
		Secrets:  json.RawMessage(secrets),
		Settings: func() (string, error) { return config.SharedSettings(path) },
		K3s:      func() (json.RawMessage, error) { return k3ssetup.ReadEncoded(cfg.DataDir) },
		VIPs:     vips, Current: currentServerID, Log: log,
		PostgresMajor: major, Build: PostgresBuild(ctx, pg, pg.Runner.BinDir()),
	}, nil
}
