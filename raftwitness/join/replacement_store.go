package join

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/fsutil/checkedjson"
	"kineshim/internal/pki"
)

// replacementsFile is in the data directory of a node that has issued a token for a replacement.
const replacementsFile = "replacements.json"

// replacementState is the content of replacementsFile.
type replacementState struct {
	// Certificate (DER) and Key (PEM) identify this node to the holders of its tokens, and to nobody
	// else. They don't come from the cluster's CA, which may be renewed while a token is valid, and
	// whose key the replaced server has.
	Certificate []byte `json:"certificate"`
	Key         string `json:"key"`
	// Pending has the newest token for each member, by name.
	Pending map[string]*replacement `json:"pending"`
}

// replacement is what the primary knows about a token.
type replacement struct {
	Invitation
	Terms
	// ServerIDs are the member's server ID when the token was issued, and those that were proposed for
	// the token's holder. If the record has another one, the member was replaced again.
	ServerIDs []string `json:"serverIDs"`
	// RenewedCA: the CA was renewed after the first of them became void.
	RenewedCA bool `json:"renewedCA,omitempty"`
}

// loadReplacements returns an empty state if there is no file.
func loadReplacements(dir string) (*replacementState, error) {
	s := &replacementState{Pending: map[string]*replacement{}}
	path := filepath.Join(dir, replacementsFile)
	text, err := fsutil.ReadFile(path)
	if err == nil {
		err = checkedjson.Unmarshal(text, s)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w. Removing that file only invalidates unused tokens", path, err)
	}
	return s, nil
}

func (s *replacementState) save(dir string) error {
	text, err := json.MarshalIndent(s, "", "  ")
	if err == nil {
		err = fsutil.WriteDurably(filepath.Join(dir, replacementsFile), append(checkedjson.Seal(text), '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("store the join token: %w", err)
	}
	return nil
}

// ensureCertificate creates the certificate if there is none. Joiners check its hash, not its dates.
func (s *replacementState) ensureCertificate(now time.Time) error {
	if s.Certificate != nil {
		return nil
	}
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	text, err := pki.EncodeKey(key)
	if err != nil {
		return err
	}
	template := &x509.Certificate{NotBefore: now, NotAfter: now.Add(MaxValidFor)}
	s.Key = string(text)
	s.Certificate, err = x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return err
}

// TLS returns the configuration for connections with ReplaceProtocol.
func (r *Replacements) TLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, NextProtos: []string{ReplaceProtocol},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			s, err := loadReplacements(r.Dir)
			if err != nil {
				return nil, err
			}
			if s.Certificate == nil {
				return nil, errors.New("this node has issued no token for a replacement")
			}
			key, err := pki.DecodeKey([]byte(s.Key))
			return &tls.Certificate{Certificate: [][]byte{s.Certificate}, PrivateKey: key}, err
		},
	}
}
