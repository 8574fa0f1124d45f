package postgres

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
)

// Secrets are the passwords of the three roles, the same on both nodes.
type Secrets struct {
	Superuser   string `json:"superuser"`
	Replication string `json:"replication"`
	Kine        string `json:"kine"`
	// Next is left over from a password rotation that 0.2.0 didn't finish; nil if there was none. A database
	// may have either set of passwords, so sessions try both. Kine is the same in both.
	Next *Secrets `json:"next,omitempty"`
	// Authority is unused. Releases up to 0.7.0 have stored the fingerprint of the cluster's CA in it.
	Authority string `json:"authority,omitempty"`
}

// NewSecrets generates passwords with at least 128 random bits each.
func NewSecrets() Secrets {
	return Secrets{Superuser: rand.Text(), Replication: rand.Text(), Kine: rand.Text()}
}

// passwordPattern allows only passwords that need no escaping in a passfile, a URL or a connection
// string.
var passwordPattern = regexp.MustCompile(`^[A-Za-z0-9_.~-]{16,128}$`)

func (s Secrets) Validate() error {
	var errs []error
	for _, p := range []struct{ name, value string }{
		{Superuser, s.Superuser}, {ReplicationRole, s.Replication}, {KineRole, s.Kine},
	} {
		if !passwordPattern.MatchString(p.value) {
			errs = append(errs, fmt.Errorf("password of %s: must be 16 to 128 letters, digits or _.~-", p.name))
		}
	}
	return errors.Join(errs...)
}

func (s Secrets) Password(role string) string {
	if role == ReplicationRole {
		return s.Replication
	}
	return s.Superuser
}

func (s Secrets) Verifiers() (map[string]string, error) {
	v := make(map[string]string)
	for role, password := range map[string]string{
		Superuser: s.Superuser, ReplicationRole: s.Replication, KineRole: s.Kine,
	} {
		verifier, err := SCRAMVerifier(password)
		if err != nil {
			return nil, err
		}
		v[role] = verifier
	}
	return v, nil
}

// scramIterations is PostgreSQL's own default. The passwords are random, so more would only slow
// down connections.
const scramIterations = 4096

// SCRAMVerifier returns what PostgreSQL stores instead of a password (RFC 5803, as in
// pg_authid.rolpassword). So the password itself never reaches a server, a temporary file or a log.
func SCRAMVerifier(password string) (string, error) {
	salt := make([]byte, 16)
	rand.Read(salt)
	salted, err := pbkdf2.Key(sha256.New, password, salt, scramIterations, sha256.Size)
	if err != nil {
		return "", err
	}
	sum := func(text string) []byte {
		h := hmac.New(sha256.New, salted)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	stored := sha256.Sum256(sum("Client Key"))
	b64 := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("SCRAM-SHA-256$%d:%s$%s:%s", scramIterations, b64(salt), b64(stored[:]),
		b64(sum("Server Key"))), nil
}
