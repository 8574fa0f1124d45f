package record

import (
	"fmt"
	"slices"
)

// Replacement is a void server ID. By is the server ID that replaced it, and Name the member's
// name.
type Replacement struct {
	Name     string `json:"name"`
	ServerID string `json:"serverID"`
	By       string `json:"by"`
	// AtUnixMilli is the proposer's clock, for operators only.
	AtUnixMilli int64 `json:"at"`
}

// maxReplaced limits Record.Replaced. A forgotten server ID still can't vote; only the explanation
// is less precise.
const maxReplaced = 50

// Voters returns the members that vote: all except those that were declared lost.
func (r *Record) Voters() []Member {
	return slices.DeleteFunc(slices.Clone(r.Members), func(m Member) bool { return m.Lost })
}

// Voter returns the member that votes with the server ID.
func (r *Record) Voter(serverID string) (Member, bool) {
	i := slices.IndexFunc(r.Members, func(m Member) bool { return m.ServerID == serverID && !m.Lost })
	if i < 0 {
		return Member{}, false
	}
	return r.Members[i], true
}

// ReplacementOf returns what replaced a void server ID.
func (r *Record) ReplacementOf(serverID string) (Replacement, bool) {
	i := slices.IndexFunc(r.Replaced, func(x Replacement) bool { return x.ServerID == serverID })
	if i < 0 {
		return Replacement{}, false
	}
	return r.Replaced[i], true
}

// IsUnpairedReplacement reports whether the data node with the server ID has replaced another one, and
// has not been paired since. It assumes so if the record precedes the replacement, or if the history
// no longer shows a pairing.
func (r *Record) IsUnpairedReplacement(serverID string) bool {
	m, known := r.Voter(serverID)
	if !known {
		return r.Initialized()
	}

	for _, e := range slices.Backward(r.History) {
		if e.Kind == Pair {
			return false
		}
		if e.Kind == Replace && e.Node == m.Name {
			return true
		}
	}
	return slices.ContainsFunc(r.Replaced, func(x Replacement) bool { return x.By == serverID })
}

// isVoter reports whether the node votes, with the given server ID if that isn't "".
func (r *Record) isVoter(node, serverID string) bool {
	m, ok := r.Member(node)
	return ok && !m.Lost && (serverID == "" || serverID == m.ServerID)
}

// isNew reports whether no member has or had the server ID.
func (r *Record) isNew(serverID string) bool {
	_, void := r.ReplacementOf(serverID)
	return serverID != "" && !void && !slices.ContainsFunc(r.Members, func(m Member) bool {
		return m.ServerID == serverID
	})
}

// replace applies Replace. It requires solo mode, in which only the primary matters, so that the
// replaced member can't take acknowledged writes with it.
func (r *Record) replace(c Command) string {
	m, ok := r.Member(c.Node)
	switch {
	case c.By != r.Primary:
		return "only the primary can replace a member"
	case !ok:
		return "there is no such member"
	case c.Node == r.Primary:
		return "the primary cannot be replaced: switch over first"
	case !r.Solo():
		return "the record still relies on all three members"
	case m.ServerID != c.OldServerID:
		return "it has since been re-enrolled as " + m.ServerID
	case !r.isNew(c.ServerID):
		return "the server ID is not new"
	}
	r.rename(c)
	return ""
}

// alone applies Alone.
func (r *Record) alone(c Command) string {
	switch {
	case c.By != c.Node:
		return "only the node itself can propose to serve alone"
	case !r.isData(c.Node):
		return "only a data node can serve alone"
	case !r.isVoter(c.Node, ""):
		return "the node was declared lost"
	case !r.isNew(c.ServerID):
		return "the server ID is not new"
	}
	if why := r.takeBack(c); why != "" {
		return why
	}
	r.rename(c)
	for i := range r.Members {
		r.Members[i].Lost = r.Members[i].Name != c.Node
	}
	r.Generation++
	r.GenerationID = c.ServerID
	r.begin(c.Node)
	r.Forks = nil // as with Force, the others may have timelines that this node doesn't know
	return ""
}

// rename gives the member c.Node its new server ID.
func (r *Record) rename(c Command) {
	i := slices.IndexFunc(r.Members, func(m Member) bool { return m.Name == c.Node })
	m := &r.Members[i]
	r.Replaced = append(r.Replaced, Replacement{m.Name, m.ServerID, c.ServerID, c.AtUnixMilli})
	if n := len(r.Replaced) - maxReplaced; n > 0 {
		r.Replaced = slices.Delete(r.Replaced, 0, n)
	}
	m.ServerID, m.Lost = c.ServerID, false
	if c.Address != "" {
		m.Address = c.Address
	}
	r.Incarnation++
}

// brokenVoters is the part of CheckInvariants about voters; it returns "" if all is well. Both
// records must be initialized and have three members.
func (r *Record) brokenVoters(old *Record) string {
	changed, alone := 0, r.Generation > old.Generation
	for i, m := range r.Members {
		if _, void := r.ReplacementOf(m.ServerID); void {
			return fmt.Sprintf("a member has the void server ID %q", m.ServerID)
		}
		if m.Lost && r.InSyncHas(m.Name) {
			return fmt.Sprintf("in-sync node %q was declared lost", m.Name)
		}
		if i >= len(old.Members) {
			continue
		}
		o := old.Members[i]
		if o.Name != m.Name || o.Role != m.Role {
			return fmt.Sprintf("member %q became %q", o.Name, m.Name)
		}
		if o.ServerID != m.ServerID {
			changed++
		} else if o.Lost != m.Lost && !alone {
			return fmt.Sprintf("member %q was declared lost or reinstated", m.Name)
		}
		if o.ServerID != m.ServerID && m.Name == r.Primary && !alone {
			return "the primary was replaced"
		}
	}
	switch {
	case r.Incarnation != old.Incarnation+uint64(changed) || changed > 1:
		return fmt.Sprintf("%d voters changed and the incarnation went from %d to %d", changed, old.Incarnation,
			r.Incarnation)
	case r.Generation < old.Generation || r.Generation > old.Generation+1:
		return fmt.Sprintf("generation went from %d to %d", old.Generation, r.Generation)
	case alone && (r.Epoch != old.Epoch+1 || changed != 1):
		return "a generation began without a new epoch and a new server ID"
	case !alone && r.GenerationID != old.GenerationID:
		return "the generation changed its ID"
	case changed > 0 && !alone && !r.Solo():
		return "a voter was replaced while the cluster was paired"
	}
	return ""
}
