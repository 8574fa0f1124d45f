package raftwitness

import (
	"errors"
	"fmt"
	"time"

	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/internal/version"
	"kineshim/raftwitness/incarnation"
)

// Voters may run different versions. Each reports in its hellos which level of the cluster record
// it understands; see record.NewestLevel.
//
// A voter that refuses a command which the others apply has a different record from then on. It may
// write that into a snapshot, where a later version would find it. So a voter that doesn't
// understand a level must never learn that the record has reached it. As soon as Raise is in this
// voter's log, committed or not, it closes its connections with such voters and opens no new ones.
// Their record stays correct, though old, and after their upgrade they catch up like voters that
// were down.

// checkVersion records which version the voter runs, and returns an error if that is too old to
// take part. That is never a breach, so the voter returns after its upgrade.
func (n *Node) checkVersion(server string, c incarnation.Claim) error {
	p := record.Program{Version: c.Version, Level: c.UnderstoodLevel()}
	required := n.group.RequiredLevel()
	tooOld := n.checkServerVersion(n.memberOf(server), c.Version)

	n.mu.Lock()
	defer n.mu.Unlock()
	n.programs[server] = p
	if tooOld != nil {
		n.refusals[server] = refused{why: tooOld.Error(), at: time.Now(), kind: healthcode.TooOld}
		return tooOld
	}

	if p.Level >= required {
		delete(n.refusals, server)
		return nil
	}
	why := fmt.Sprintf("voter %s runs %s, which doesn't understand level %d of the cluster record: "+
		"upgrade it to the version that the others run, and restart it",
		server, versionOf(p), required)
	n.refusals[server] = refused{why: why, at: time.Now()}
	return errors.New(why)
}

// checkServerVersion applies version.Oldest, but only between the two servers. Each of them then still
// has a majority with the witness, so the one with the newest data can serve.
func (n *Node) checkServerVersion(m record.Member, reported string) error {
	if n.cfg.Identity.Role != record.Data || m.Role != record.Data {
		return nil
	}
	return version.CheckServer(m.Name, reported)
}

func versionOf(p record.Program) string {
	if p.Version == "" {
		return "an older version"
	}
	return p.Version
}

// requireLevel limits this voter to others that understand the newest record in its log.
func (n *Node) requireLevel() {
	r, err := n.LastRecord()
	if err != nil {
		n.cfg.Log.Error("can't determine which versions are compatible", "error", err)
		return
	}
	n.group.RequireLevel(r.Level())
}

// raiseFresh is how recently the other voters must have followed the leader for the level to be
// raised.
const raiseFresh = time.Second

// mayRaise returns why this leader must not propose the level yet; nil if all voters understand it
// and follow.
//
// A voter may be restarted with an older version a moment later. Then it is refused, like any other
// that is too old.
func (n *Node) mayRaise(level uint32) error {
	s := n.Status()
	if !s.Leader {
		return ErrNotLeader
	}
	r, _ := n.Record()
	for _, m := range r.Members {
		p, known := s.Programs[m.Name]
		age, follows := s.Followed[m.Name]
		switch {
		case known && p.Level < level:
			return fmt.Errorf("%w: %s runs %s, which doesn't understand level %d: upgrade it first",
				record.ErrNotAllowed, m.Name, versionOf(p), level)
		case m.ServerID != n.cfg.Identity.ServerID && (!known || !follows || age > raiseFresh):
			return fmt.Errorf("%w: %s does not answer, and might run an older version", record.ErrNotAllowed, m.Name)
		}
	}
	return nil
}
