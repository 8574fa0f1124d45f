package join

import (
	"bytes"
	"crypto/subtle"
	"fmt"
	"net"
	"slices"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/member"
)

// Bootstrap is the state of a cluster that is being created: its first node, the founder, and the
// members that it expects. Its methods do no I/O.
type Bootstrap struct {
	Cluster string `json:"cluster"`
	// Promise is the heartbeat timeout of all three members.
	Promise     time.Duration `json:"promiseNanoseconds"`
	Founder     member.Peer   `json:"founder"`
	Invitations []Invitation  `json:"invitations"`
}

// Invitation is what the founder knows about a token.
type Invitation struct {
	Role record.Role `json:"role"`
	// Secret is the hash of the secret in the token.
	Secret  []byte    `json:"secretSHA256"`
	Expires time.Time `json:"expires"`
	// Joiner is the machine that has used the token; nil if none has.
	Joiner *Joiner `json:"guest,omitempty"`
}

// Joiner is a machine that has presented a token.
type Joiner struct {
	member.Peer
	// Key is the SHA-256 of its public key, which identifies the machine on later requests.
	Key []byte `json:"keySHA256"`
	// Host is the machine's host name. From and At are the source address and time of its first
	// request.
	Host string    `json:"host"`
	From string    `json:"from"`
	At   time.Time `json:"at"`
}

// New starts the bootstrap of a cluster. Invite generates its two tokens.
func New(cluster string, promise time.Duration, founder member.Peer) *Bootstrap {
	return &Bootstrap{Cluster: cluster, Promise: promise, Founder: founder}
}

// Invite generates the token for a role, which replaces earlier ones. Once the cluster is complete,
// it returns an error.
func (f *Bootstrap) Invite(role record.Role, authority [32]byte, validFor time.Duration, now time.Time) (Token, error) {
	t := Token{
		Cluster: f.Cluster, Role: role, Authority: authority, Secret: newSecret(),
		Expires:   now.Add(validFor).UTC().Truncate(time.Second),
		Addresses: []string{f.Founder.Raft},
	}
	i := Invitation{Role: role, Secret: hash(t.Secret[:]), Expires: t.Expires}
	old := f.invitation(role)
	if old == nil {
		f.Invitations = append(f.Invitations, i)
		return t, nil
	}
	if f.Complete() {
		return t, fmt.Errorf("cluster %s is complete: %s is already its %s. "+
			"To replace that machine, run shimctl %s replace", f.Cluster, old.Joiner.Name, Words(role), commandOf(role))
	}
	*old = i
	return t, nil
}

// Words returns the name of a role in messages.
func Words(role record.Role) string {
	if role == record.Witness {
		return "witness"
	}
	return "other data node"
}

func commandOf(role record.Role) string {
	if role == record.Witness {
		return "witness"
	}
	return "node"
}

func (f *Bootstrap) invitation(role record.Role) *Invitation {
	for i := range f.Invitations {
		if f.Invitations[i].Role == role {
			return &f.Invitations[i]
		}
	}
	return nil
}

// Missing returns the roles for which no machine has joined yet.
func (f *Bootstrap) Missing() []record.Role {
	var out []record.Role
	for _, role := range roles {
		if i := f.invitation(role); i == nil || i.Joiner == nil {
			out = append(out, role)
		}
	}
	return out
}

// Complete reports whether all three members are known.
func (f *Bootstrap) Complete() bool { return len(f.Missing()) == 0 }

// Expired reports whether all tokens had expired at the time, so that no further machine can use one.
func (f *Bootstrap) Expired(then time.Time) bool {
	return !slices.ContainsFunc(f.Invitations, func(i Invitation) bool { return !then.After(i.Expires) })
}

// Peers are the founder and the joiners, sorted by name.
func (f *Bootstrap) Peers() []member.Peer {
	out := []member.Peer{f.Founder}
	for _, i := range f.Invitations {
		if i.Joiner != nil {
			out = append(out, i.Joiner.Peer)
		}
	}
	slices.SortFunc(out, func(a, b member.Peer) int { return bytes.Compare([]byte(a.Name), []byte(b.Name)) })
	return out
}

// Identity returns the identity of one of the three members, who must all be known.
func (f *Bootstrap) Identity(of member.Peer) member.Identity {
	return member.Identity{
		ClusterID: f.Cluster, Name: of.Name, ServerID: of.ServerID, Role: of.Role, Founder: f.Founder.Name,
		Promise: f.Promise, Peers: f.Peers(),
	}
}

// Admit checks the token of a joiner. If changed is true, save the list before answering. A dry
// request changes nothing.
func (f *Bootstrap) Admit(q Request, key []byte, from string, now time.Time) (joiner Joiner, changed bool, err error) {
	i := slices.IndexFunc(f.Invitations, func(i Invitation) bool {
		return subtle.ConstantTimeCompare(i.Secret, hash(q.Secret)) == 1
	})
	if i < 0 {
		return joiner, false, fmt.Errorf("this token is not known to cluster %s: "+
			"a newer one has replaced it, or it is for another cluster. To get a new one, run on %s: kineshim token",
			f.Cluster, f.Founder.Name)
	}

	inv := &f.Invitations[i]
	if g := inv.Joiner; g != nil {
		if !bytes.Equal(g.Key, key) {
			return joiner, false, fmt.Errorf("this token was already used by %s (%s, seen at %s) on %s: "+
				"each machine needs its own. If that machine should not be the %s, run on %s: kineshim token --for %s",
				g.Name, g.Host, g.From, g.At.UTC().Format(time.DateTime), Words(inv.Role), f.Founder.Name, inv.Role)
		}
		if f.Complete() { // too late for corrections: the others have its addresses
			return *g, false, nil
		}
		return f.correct(inv, q)
	}
	if now.After(inv.Expires) {
		return joiner, false, fmt.Errorf("this token expired on %s; the clock of %s says %s. "+
			"To get a new one, run there: kineshim token",
			inv.Expires.UTC().Format(time.DateTime), f.Founder.Name, now.UTC().Format(time.DateTime))
	}
	p := q.peer(inv.Role, "")
	if err := f.fits(p); err != nil {
		return joiner, false, err
	}
	p.ServerID = member.NewServerID(p.Name)
	joiner = Joiner{Peer: p, Key: key, Host: q.Host, From: from, At: now.UTC()}
	if q.Dry {
		return joiner, false, nil
	}
	inv.Joiner = &joiner
	return joiner, true, nil
}

// peer is the joiner as a member.
func (q Request) peer(role record.Role, serverID string) member.Peer {
	return member.Peer{
		Name: q.Name, Role: role, ServerID: serverID, Raft: q.Raft, Peer: q.Peer, Postgres: q.Postgres,
	}
}

// correct updates a joiner that retries with another name or other addresses. That works until the
// other members have been informed of it.
func (f *Bootstrap) correct(inv *Invitation, q Request) (joiner Joiner, changed bool, err error) {
	joiner = *inv.Joiner
	p := q.peer(inv.Role, joiner.ServerID)
	if p == joiner.Peer {
		return joiner, false, nil
	}
	if err := f.fits(p); err != nil {
		return joiner, false, err
	}
	if p.Name != joiner.Name {
		p.ServerID = member.NewServerID(p.Name)
	}
	joiner.Peer = p
	if q.Dry {
		return joiner, false, nil
	}
	inv.Joiner = &joiner
	return joiner, true, nil
}

// HostOf is the host in host:port; "" if the address has another form.
func HostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

// fits returns an error if the machine's name or addresses are invalid or conflict with another
// member's.
func (f *Bootstrap) fits(p member.Peer) error { return fitsAmong(p, f.Peers()) }

func fitsAmong(p member.Peer, members []member.Peer) error {
	addresses := []string{p.Raft}
	if p.Role == record.Data {
		addresses = append(addresses, p.Peer, p.Postgres)
	}
	for _, a := range addresses {
		if host, port, err := net.SplitHostPort(a); err != nil || host == "" || port == "" || port == "0" {
			return fmt.Errorf("%q is not host:port at which the others could reach %s", a, p.Name)
		}
	}
	for _, other := range members {
		if other.ServerID == p.ServerID {
			continue
		}
		if other.Name == p.Name {
			return fmt.Errorf("the member at %s is already named %q: give this machine another name with --name",
				HostOf(other.Raft), p.Name)
		}
		for _, a := range addresses {
			if slices.Contains([]string{other.Raft, other.Peer, other.Postgres}, a) {
				return fmt.Errorf("%s is already the address of %s: set this machine's address with --advertise", a, other.Name)
			}
		}
	}
	return nil
}
