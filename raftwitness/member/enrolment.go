package member

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kineshim/internal/cli/textinput"
	"kineshim/internal/pki"
	"kineshim/internal/record"
)

// Enrolment is the file with which another machine becomes a member: its identity, its certificate
// with the key, and for a data node the secrets and settings that both data nodes share.
type Enrolment struct {
	Identity     Identity        `json:"identity"`
	Certificates pki.Bundle      `json:"certificates"`
	Secrets      json.RawMessage `json:"secrets,omitempty"`
	// Settings is YAML for the configuration of a member that has none yet.
	Settings string `json:"settings,omitempty"`
	// K3s has k3s's tokens, for a data node of a cluster that configures k3s.
	K3s json.RawMessage `json:"k3s,omitempty"`
}

// Subject is the ID that the voter's certificate must have.
func (id Identity) Subject() pki.ID {
	return pki.ID{Cluster: id.ClusterID, Role: pki.Role(id.Role), Server: id.ServerID}
}

// CertificatesDir is where the member whose identity is in dir keeps its certificates.
func CertificatesDir(dir string) string { return filepath.Join(dir, "tls") }

// LoadCredentials reads the certificates of the member whose identity is in dir.
func (id Identity) LoadCredentials(dir string) (*pki.Credentials, error) {
	return pki.Load(CertificatesDir(dir), id.Subject())
}

// Save writes the enrollment to dir. The identity comes last, because it makes the machine a
// member: an interrupted call can simply be repeated. If the member is enrolled already, Save
// changes nothing, since the certificate may have been renewed since.
func (e Enrolment) Save(dir string) error {
	if old, err := LoadIdentity(dir); err == nil {
		if old.ServerID == e.Identity.ServerID {
			return nil
		}
		if !e.Identity.Renews(old) {
			return e.Identity.Save(dir) // returns the reason
		}
	}
	if err := e.Certificates.Save(CertificatesDir(dir)); err != nil {
		return err
	}
	return e.Identity.Save(dir)
}

// Enrolment creates the voter's enrollment, with a new key and a certificate that is valid for
// lifetime.
func (id Identity) Enrolment(a *pki.Authority, lifetime time.Duration) (Enrolment, error) {
	return id.EnrolmentAt(a, lifetime, time.Now())
}

// EnrolmentAt is Enrolment with a certificate that is issued at the given time.
func (id Identity) EnrolmentAt(a *pki.Authority, lifetime time.Duration, now time.Time) (Enrolment, error) {
	e := Enrolment{Identity: id}
	key, err := pki.NewKey()
	if err != nil {
		return e, fmt.Errorf("enroll %s: %w", id.Name, err)
	}
	cert, err := a.Issue(id.Subject(), key.Public(), lifetime, now)
	if err != nil {
		return e, fmt.Errorf("enroll %s: %w", id.Name, err)
	}
	if e.Certificates, err = a.NewBundle(cert, id.Role == record.Data); err == nil {
		e.Certificates, err = e.Certificates.WithKey(key)
	}
	if err != nil {
		return e, fmt.Errorf("enroll %s: %w", id.Name, err)
	}
	return e, nil
}

// EnrolmentFor is EnrolmentAt for the key in a certificate request (DER), which stays with its owner.
func (id Identity) EnrolmentFor(request []byte, a *pki.Authority, lifetime time.Duration,
	now time.Time) (Enrolment, error) {
	e := Enrolment{Identity: id}
	cert, err := a.SignRequest(request, id.Subject(), lifetime, now)
	if err == nil {
		e.Certificates, err = a.NewBundle(cert, id.Role == record.Data)
	}
	return e, err
}

// ReadEnrolment reads an enrollment file.
func ReadEnrolment(path string) (Enrolment, error) {
	var e Enrolment
	b, err := os.ReadFile(path)
	if err != nil {
		return e, fmt.Errorf("read enrollment file: %w", err)
	}
	if e, err = ParseEnrolment(b); err != nil {
		return e, fmt.Errorf("read enrollment file %s: %w", path, err)
	}
	return e, nil
}

// ParseEnrolment decodes and validates the content of an enrollment file.
func ParseEnrolment(text []byte) (Enrolment, error) {
	var e Enrolment
	if err := textinput.JSON(text, &e); err != nil {
		return e, err
	}
	return e, e.Check()
}

// Check validates the enrollment.
func (e Enrolment) Check() error {
	if err := e.Identity.Validate(); err != nil {
		return err
	}
	return e.Certificates.Check(e.Identity.Subject())
}

// Found creates the identities of a new cluster, one for each voter.
func Found(founder string, promise time.Duration, voters []Peer) []Identity {
	cluster := NewClusterID()
	voters = slices.Clone(voters)
	for i := range voters {
		voters[i].ServerID = NewServerID(voters[i].Name)
	}
	var ids []Identity
	for _, v := range voters {
		ids = append(ids, Identity{
			ClusterID: cluster, Name: v.Name, ServerID: v.ServerID, Role: v.Role, Founder: founder, Promise: promise,
			Peers: voters,
		})
	}
	return ids
}

// Enrol creates the identity of a member to which the record has given a new server ID. address
// returns the Raft address of a member by name; where it returns "", the address of this voter's
// own enrollment is used.
func (id Identity) Enrol(r *record.Record, name string, address func(name string) string) (Identity, error) {
	m, ok := r.Member(name)
	if !ok || m.Lost {
		return Identity{}, fmt.Errorf("enroll %s: it is not a voter of this cluster", name)
	}
	next := Identity{
		ClusterID: r.ClusterID, Name: m.Name, ServerID: m.ServerID, Role: m.Role, Founder: r.Primary, Promise: id.Promise,
		Incarnation: r.Incarnation, Generation: r.Generation, GenerationID: r.GenerationID,
	}
	for _, m := range r.Members {
		known, _ := id.PeerByName(m.Name)
		p := Peer{Member: m, Peer: known.Peer, Postgres: known.Postgres}
		for _, a := range []string{m.Address, address(m.Name), known.Raft} {
			if p.Raft == "" {
				p.Raft = a
			}
		}
		p.moveFrom(known.Raft)
		next.Peers = append(next.Peers, p)
	}
	return next, next.Validate()
}

// moveFrom corrects the other addresses of a data node whose Raft address was on another host
// before.
func (p *Peer) moveFrom(oldRaft string) {
	old, _, _ := net.SplitHostPort(oldRaft)
	host, _, err := net.SplitHostPort(p.Raft)
	if err != nil || host == old {
		return
	}
	for _, a := range []*string{&p.Peer, &p.Postgres} {
		if h, port, err := net.SplitHostPort(*a); err == nil && h == old {
			*a = net.JoinHostPort(host, port)
		}
	}
}

// At returns the peer with another Raft address. Its other addresses on the same host move along.
func (p Peer) At(raft string) Peer {
	old := p.Raft
	p.Raft = raft
	p.moveFrom(old)
	return p
}

// OnHost is At with the same port on another host.
func (p Peer) OnHost(host string) Peer {
	_, port, _ := net.SplitHostPort(p.Raft)
	return p.At(net.JoinHostPort(host, port))
}

// Renews reports whether this identity replaces old: the same member, enrolled again later.
func (id Identity) Renews(old Identity) bool {
	if id.ClusterID != old.ClusterID || id.Name != old.Name || id.Role != old.Role || id.ServerID == old.ServerID {
		return false
	}
	// If two nodes both continued alone, the operator has chosen one of them by enrolling the member
	// there.
	return id.Lineage().Supersedes(old.Lineage()) || id.GenerationID != old.GenerationID && id.Generation >= old.Generation
}

// LogDir is the directory of the voter's Raft log: original for one of the cluster's original
// voters. A later one has a directory of its own below dir, so that it never finds the log of its
// predecessor.
func (id Identity) LogDir(dir, original string) string {
	if id.IsOriginal() {
		return original
	}
	return filepath.Join(dir, "raft-"+id.ServerID)
}

// IsFounder reports whether this is the data node that creates the first database.
func (id Identity) IsFounder() bool { return id.Role == record.Data && id.Name == id.Founder }
