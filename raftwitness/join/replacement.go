package join

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/member"
)

// Replacements is the primary's side of the protocol for machines that replace a member.
//
// The member's certificate is only issued when the token is used, so the token outlasts restarts
// and renewals of the CA. The member gets another server ID at that moment if its address has
// changed, because only a replacement records an address, or if another machine could have the
// current one. That is how a token invalidates the enrollment file that was created with it.
//
// Each step is stored before it is taken, so the joiner's next request continues after a crash.
type Replacements struct {
	// Dir is the data directory.
	Dir     string
	Cluster Cluster
	Log     *slog.Logger

	mu       sync.Mutex // held while the state is read and changed
	refusals refusals
}

// Cluster is the running cluster, as its primary sees it. An error of type NotYet makes the joiner
// wait; any other refuses it.
type Cluster interface {
	// View returns an error unless this node is the primary.
	View() (View, error)
	// Joined reports whether a machine has ever taken part with the server ID.
	Joined(serverID string) bool
	// Replace records the member's new server ID and Raft address, if it still has the old ID.
	Replace(ctx context.Context, oldServerID string, next member.Peer, t Terms) error
	// RenewCA renews the CA because the named data node was replaced.
	RenewCA(name string)
	// Enroll creates the enrollment of the member at its addresses, for the key in the request (DER).
	Enroll(p member.Peer, request []byte) (member.Enrolment, error)
}

// View is what a replacement needs to know about the cluster.
type View struct {
	// Primary is this node's name. Members have their current server IDs and addresses.
	Primary string
	Members []member.Peer
	// VIPs are the virtual addresses, which no member may have as its own.
	VIPs          []netip.Addr
	PostgresMajor int
	// Build describes this node's PostgreSQL.
	Build Build
	// Settings is YAML with the configuration that both data nodes share.
	Settings string
}

// NotYet is the reason why a replacement has to wait.
type NotYet string

func (n NotYet) Error() string { return string(n) }

// Terms are the conditions under which a token is issued.
type Terms struct {
	Operator string `json:"operator"`
	// WithFile: an enrollment file has the member's current server ID.
	WithFile bool `json:"withFile,omitempty"`
	// Deferred: the old machine keeps the current server ID until the token is used.
	Deferred bool `json:"deferred,omitempty"`
	// Address is the Raft address that the operator has chosen; "": the joiner's.
	Address string `json:"address,omitempty"`
}

// replaceCommand returns the command that issues a token for the member.
func replaceCommand(role record.Role, name string) string {
	if role == record.Witness {
		return "shimctl witness replace"
	}
	return "shimctl node replace " + name
}

// Invite issues a token for the member, which replaces earlier ones. address is this node's Raft
// address.
func (r *Replacements) Invite(cluster string, m record.Member, terms Terms, address string, validFor time.Duration,
	now time.Time) (Token, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, err := loadReplacements(r.Dir)
	if err == nil {
		err = s.ensureCertificate(now)
	}
	if err != nil {
		return Token{}, err
	}
	t := Token{
		Cluster: cluster, Role: m.Role, Replaces: m.Name, Authority: sha256.Sum256(s.Certificate), Secret: newSecret(),
		Expires: now.Add(min(validFor, MaxValidFor)).UTC().Truncate(time.Second), Addresses: []string{address},
	}
	s.Pending[m.Name] = &replacement{
		Role: m.Role, Secret: hash(t.Secret[:]), Expires: t.Expires,
		Terms: terms, ServerIDs: []string{m.ServerID},
	}
	return t, s.save(r.Dir)
}

// Serve answers one joiner and closes the connection. The connection's deadline limits the request.
// The answer may take longer, until ctx is done.
func (r *Replacements) Serve(ctx context.Context, c net.Conn) {
	defer c.Close()
	r.refusals.serve(c, r.Log, func(q Request, from string) (Answer, error) {
		a, err := r.answer(ctx, q, from, time.Now())
		c.SetDeadline(time.Now().Add(lookupTimeout))
		if why, ok := errors.AsType[NotYet](err); ok {
			return Answer{Waiting: string(why)}, nil
		}
		return a, err
	})
}

func (r *Replacements) answer(ctx context.Context, q Request, from string, now time.Time) (Answer, error) {
	key, err := keyOf(q.CSR)
	if err != nil {
		return Answer{}, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s, err := loadReplacements(r.Dir)
	if err != nil {
		return Answer{}, err
	}
	pending := s.Pending[q.Name]
	if pending == nil || subtle.ConstantTimeCompare(pending.Secret, hash(q.Secret)) != 1 {
		return Answer{}, errors.New("this token is no longer valid: use the one that the latest replace command printed")
	}
	view, current, err := r.admit(pending, q.Name, key, now)
	if _, wait := errors.AsType[NotYet](err); wait {
		return Answer{}, err
	} else if err != nil {
		return Answer{}, fmt.Errorf("%w. For a new token, run on either server: %s",
			err, replaceCommand(pending.Role, q.Name))
	}
	expected := Expected{At: current, Fixed: pending.Address != "", PostgresMajor: view.PostgresMajor}
	if expected.Fixed {
		expected.At = current.At(pending.Address)
	}
	a := Answer{Founder: view.Primary}
	if q.Raft == "" {
		a.Expected = &expected
		return a, nil
	}
	if err := checkWordSize(q.Bits, view.Build.Bits); err != nil {
		return Answer{}, err
	}
	if err := checkLZ4(q.LZ4, view.Build.LZ4); err != nil {
		return Answer{}, err
	}
	next := q.peer(current.Role, current.ServerID)
	if err := expected.check(next, view); err != nil {
		return Answer{}, err
	}
	if next.Raft != current.Raft {
		if err := LocalNames().checkJoiner(ctx, q, from); err != nil {
			return Answer{}, err
		}
	}
	if current.Role == record.Data {
		a.Settings = view.Settings
	}
	if q.Dry {
		a.Unreachable = dialBack(ctx, q, next.Raft)
		return a, nil
	}
	pending.Joiner = &Joiner{Peer: next, Key: key, Host: q.Host, From: from, At: now.UTC()}
	if err := r.record(ctx, s, current, &next); err != nil {
		return Answer{}, err
	}
	e, err := r.Cluster.Enroll(next, q.CSR)
	a.Enrolment = &e
	return a, err
}

// resumeFor is how long after a token's expiry the machine that has used it can still complete an
// interrupted join.
const resumeFor = 24 * time.Hour

// admit returns the member that the holder of the key may replace.
func (r *Replacements) admit(p *replacement, name string, key []byte, now time.Time) (View, member.Peer, error) {
	var none member.Peer
	switch j := p.Joiner; {
	case j != nil && !bytes.Equal(j.Key, key):
		return View{}, none, fmt.Errorf("this token was already used by %s (seen at %s) on %s",
			j.Host, j.From, j.At.Format(time.DateTime))
	case j == nil && now.After(p.Expires), now.After(p.Expires.Add(resumeFor)):
		return View{}, none, fmt.Errorf("this token expired on %s; the primary's clock says %s",
			p.Expires.Format(time.DateTime), now.UTC().Format(time.DateTime))
	}
	view, err := r.Cluster.View()
	if err != nil {
		return view, none, err
	}
	i := slices.IndexFunc(view.Members, func(m member.Peer) bool {
		return m.Name == name && slices.Contains(p.ServerIDs, m.ServerID)
	})
	if i < 0 {
		return view, none, fmt.Errorf("%s was replaced again after this token was issued", name)
	}
	current := view.Members[i]
	if r.Cluster.Joined(current.ServerID) && !(p.Deferred && current.ServerID == p.ServerIDs[0]) {
		return view, none, fmt.Errorf("a machine has already joined as %s: see shimctl status", name)
	}
	return view, current, nil
}

// check refuses a joiner whose addresses the other members wouldn't use.
func (e Expected) check(p member.Peer, view View) error {
	want := e.At.At(p.Raft)
	switch {
	case e.Fixed && p.Raft != e.At.Raft:
		return fmt.Errorf("this token was issued with --raft %s, but this machine's Raft address is %s: "+
			"correct its configuration, or get a token without --raft", e.At.Raft, p.Raft)
	case p.Peer != want.Peer || p.Postgres != want.Postgres:
		return fmt.Errorf("%s would connect to %s and %s, but this machine would listen on %s and %s: "+
			"make members.%s the same in the configurations of both servers",
			view.Primary, want.Peer, want.Postgres, p.Peer, p.Postgres, p.Name)
	}
	return errors.Join(fitsAmong(p, view.Members), checkNotVirtual(p, view.VIPs))
}

// record binds the token to its joiner, and gives next a server ID that no other machine has.
func (r *Replacements) record(ctx context.Context, s *replacementState, current member.Peer, next *member.Peer) error {
	p := s.Pending[current.Name]
	shared := p.WithFile || p.Deferred
	if shared && current.ServerID == p.ServerIDs[0] || next.Raft != current.Raft {
		// An ID whose proposal has failed, or may still be committed, is proposed again.
		if p.ServerIDs[len(p.ServerIDs)-1] == current.ServerID {
			p.ServerIDs = append(p.ServerIDs, member.NewServerID(current.Name))
		}
		next.ServerID = p.ServerIDs[len(p.ServerIDs)-1]
	}
	if err := s.save(r.Dir); err != nil {
		return err
	}
	if next.ServerID != current.ServerID {
		if err := r.Cluster.Replace(ctx, current.ServerID, *next, p.Terms); err != nil {
			return err
		}
	}
	if !shared || p.Role != record.Data || p.RenewedCA {
		return nil
	}
	r.Cluster.RenewCA(current.Name) // the file, or the old machine, has the CA's key
	p.RenewedCA = true
	return s.save(r.Dir)
}
