package pki

import (
	"crypto/x509"
	"fmt"
	"os"
	"time"

	"kineshim/internal/cli/textinput"
)

// Roles of certificate holders that are not members.
const (
	// Viewer may read the cluster's state, and Operator may change it too.
	Viewer   Role = "viewer"
	Operator Role = "operator"
	// Replication is a data node's PostgreSQL as a client of the other node's.
	Replication Role = "replication"
)

// Member reports whether members have the role.
func (r Role) Member() bool { return r == Data || r == Witness }

// OperatorCredentials is the file that gives an operator access from another machine.
type OperatorCredentials struct {
	ID ID `json:"id"`
	// Nodes are the addresses (host:port) at which the data nodes serve operators.
	Nodes        []string `json:"nodes"`
	Certificates Bundle   `json:"certificates"`
}

// IssueOperatorCredentials creates an operator's key and certificate.
func (a *Authority) IssueOperatorCredentials(id ID, nodes []string, lifetime time.Duration,
	now time.Time) (OperatorCredentials, error) {
	p := OperatorCredentials{ID: id, Nodes: nodes}
	key, err := NewKey()
	if err != nil {
		return p, err
	}
	cert, err := a.issue(&x509.Certificate{
		Subject: subject(id), URIs: id.uris(), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, key.Public(), lifetime, now)
	if err != nil {
		return p, err
	}
	b, err := a.NewBundle(cert, false)
	if err == nil {
		p.Certificates, err = b.WithKey(key)
	}
	return p, err
}

// LoadOperatorCredentials reads and checks an operator's file.
func LoadOperatorCredentials(path string) (OperatorCredentials, error) {
	var p OperatorCredentials
	b, err := os.ReadFile(path)
	if err != nil {
		return p, fmt.Errorf("read the credentials: %w", err)
	}
	if err := textinput.JSON(b, &p); err != nil {
		return p, fmt.Errorf("read the credentials %s: %w", path, err)
	}
	if err := p.Certificates.Check(p.ID); err != nil {
		return p, fmt.Errorf("read the credentials %s: %w", path, err)
	}
	return p, nil
}

// Credentials returns credentials for connections. They can't be renewed.
func (p OperatorCredentials) Credentials() (*Credentials, error) {
	ca, err := decodeCertificate([]byte(p.Certificates.CA))
	if err != nil {
		return nil, err
	}
	own, err := decodePair([]byte(p.Certificates.Member))
	if err != nil {
		return nil, err
	}
	return newCredentials("", p.ID, newTrust(ca), own)
}
