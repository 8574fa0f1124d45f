package replacement

import (
	"context"

	"kineshim/internal/config"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// move makes this node use the member's new Raft address, and its other ports on that host, now and
// after a restart. It does nothing for "", or if the address is the current one.
func (s *Service) move(name, raft string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	from := s.current.Members[name]
	if raft == "" || raft == from.Raft {
		return nil
	}
	p := member.Peer{Raft: from.Raft, Peer: from.Peer, Postgres: from.Postgres}.At(raft)
	to := config.Member{Raft: p.Raft, Peer: p.Peer, Postgres: p.Postgres}
	if err := join.AddMove(s.current.DataDir, join.Move{Name: name, From: from, To: to}); err != nil {
		return err
	}
	s.current.MoveMember(name, to)
	if !to.Witness() { // Raft takes its addresses from the record
		s.cfg.Hosts.Redirect(from.Peer, to.Peer)
		s.cfg.Hosts.Redirect(from.Postgres, to.Postgres)
		s.cfg.Hosts.Redirect(s.current.APIServer.On(from), s.current.APIServer.On(to))
		s.cfg.PeerLimit.CountSeparately(join.HostOf(to.Peer))
	}
	s.cfg.Log.Info("a member has a new address", "node", name, "raft", raft, "previous", from.Raft)
	return nil
}

// FollowWitness moves the witness when the other node replaces it at a new address, until ctx is
// done. An address that was recorded before this process started is ignored, because an operator
// may have configured another one since.
func (s *Service) FollowWitness(ctx context.Context) {
	changes, stop := s.cfg.Voter.Changes()
	defer stop()
	known, err := s.cfg.Voter.LastRecord()
	if err != nil {
		s.cfg.Log.Warn("can't read the cluster record, so a new address of the witness won't be stored", "error", err)
		return
	}
	name := s.cfg.Node.WitnessName()
	witness, _ := known.Member(name)
	incarnation := max(known.Incarnation, s.cfg.Identity.Incarnation)
	for {
		select {
		case <-ctx.Done():
			return
		case <-changes:
		}
		rec, _ := s.cfg.Voter.Record()
		if now, _ := rec.Member(name); rec.Incarnation > incarnation && now.Address != witness.Address {
			incarnation, witness = rec.Incarnation, now
			if err := s.move(name, now.Address); err != nil {
				s.cfg.Log.Warn("the witness has moved: set its address under members in the configuration", "error", err)
			}
		}
	}
}
