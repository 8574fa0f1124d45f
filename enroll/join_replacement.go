package enroll

import (
	"context"
	"errors"
	"fmt"
	"io"

	"kineshim/internal/process/service"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// foundedHere reports whether the data directory still has the state of the cluster's creation.
func foundedHere(dataDir, cluster string) bool {
	f, err := join.Store{Dir: dataDir}.Load()
	return err == nil && f.Cluster == cluster
}

// completeReplacement checks that this machine can be what the request says. Addresses in the
// configuration and --advertise override those in the request.
func (o Options) completeReplacement(ctx context.Context, s nodeSetup, q *join.Request) error {
	p := member.Peer{Raft: q.Raft, Peer: q.Peer, Postgres: q.Postgres}
	if own, ok := s.cfg.Members[s.cfg.Name]; ok {
		p.Raft, p.Peer, p.Postgres = own.Raft, own.Peer, own.Postgres
	} else if o.Advertise != "" {
		host, err := join.LocalNames().Advertised(ctx, o.Advertise)
		if err != nil {
			return err
		}
		p = p.OnHost(host)
	}
	q.Raft, q.Peer, q.Postgres = p.Raft, p.Peer, p.Postgres
	if s.Text != nil {
		return join.CanListen(append(s.ownListeners(), p.Raft, p.Peer, p.Postgres)...)
	}
	// The old member may be running on the ports.
	anyPort, err := join.At(join.HostOf(p.Raft), 0)
	if err != nil {
		return err
	}
	return join.CanListen(anyPort)
}

// replacementSteps leads to the steps between a replacement's join and the installation of k3s.
func replacementSteps(id member.Identity) string {
	if id.IsOriginal() {
		return ""
	}
	return "\nIf this is a new machine, follow docs/operate/replace.md from step 3 before you install k3s:\n" +
		"mount the backup's directory, delete the old Node, and copy k3s's options.\n"
}

// retirePredecessor stops the kineshim that may be running here with an old identity, so that it
// can't overwrite the new one's certificates. Its PostgreSQL data are kept.
func (s nodeSetup) retirePredecessor(ctx context.Context, next member.Identity, stdout io.Writer) error {
	old, err := member.LoadIdentity(s.cfg.DataDir)
	switch {
	case errors.Is(err, member.ErrNotEnrolled), err == nil && old.ServerID == next.ServerID:
	case err != nil:
		return err
	case !next.Renews(old):
		return fmt.Errorf("%s belongs to %s, which is newer than %s; nothing was changed",
			s.cfg.DataDir, old.ServerID, next.ServerID)
	default:
		fmt.Fprintf(stdout, "%s is no longer valid. Its data are kept, and used if they fit.\n", old.ServerID)
		if !packaged.Runs(ctx, s.Path) {
			fmt.Fprintln(stdout, "If kineshim is running here, stop it first.")
		}
	}
	if packaged.Runs(ctx, s.Path) {
		if err := service.StopUnit(ctx, packaged.Unit); err != nil {
			return err
		}
	}
	return join.Store{Dir: s.cfg.DataDir}.Remove()
}
