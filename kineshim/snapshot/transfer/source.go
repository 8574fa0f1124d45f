// Package transfer is the client's side of copying all keys into or out of a cluster: it opens a
// source, copies and examines it, compares an import with that copy, and writes files atomically.
// shimctl's commands snapshot, import and export build on it. It prints nothing.
package transfer

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/etcddb"
	"kineshim/kineshim/snapshot/etcdlive"
	"kineshim/kineshim/snapshot/kinedb"
	"kineshim/kineshim/snapshot/opener"
)

// Access holds the TLS files for connecting to a source.
type Access struct{ CA, Cert, Key string }

// Source is where an import reads from.
type Source struct {
	// Name is for display. It contains no password.
	Name string
	Open func(context.Context) (*snapshot.Content, io.Closer, error)
	// Missing describes what isn't imported. It is valid once the source is open.
	Missing []string
	// Found is nil if the argument was a server's address.
	Found *opener.Source
}

// Close releases the source's files.
func (s *Source) Close() {
	if s.Found != nil {
		_ = s.Found.Close() // read-only
	}
}

// Warnings returns why the source may be incomplete or outdated. The source must be open.
func (s *Source) Warnings() []string {
	if s.Found == nil {
		return nil
	}
	return s.Found.Warnings
}

// FindSource returns the source that an operator's argument names. It doesn't connect.
func FindSource(arg string, access Access, openFile func(name string) (*opener.Source, error)) (*Source, error) {
	if path, ok := opener.SQLitePath(arg); ok {
		arg = path
	} else if strings.Contains(arg, "://") {
		return serverSource(arg, access)
	}

	found, err := openFile(arg)
	if err != nil {
		return nil, err
	}
	s, err := fileSource(found, access)
	if err != nil {
		return nil, errors.Join(err, found.Close())
	}
	s.Found = found
	return s, nil
}

func fileSource(found *opener.Source, access Access) (*Source, error) {
	switch found.Kind {
	case opener.SQLite:
		return &Source{Name: found.Name, Open: found.OpenSQLite}, nil
	case opener.Etcd:
		s := &Source{Name: found.Name}
		s.Open = s.openEtcdFile
		return s, nil
	case opener.Server:
		c := found.Server
		access = Access{cmp.Or(access.CA, c.CAFile), cmp.Or(access.Cert, c.CertFile), cmp.Or(access.Key, c.KeyFile)}
		s, err := serverSource(c.Endpoint, access)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.EndpointFrom, err)
		}
		s.Name += " (from " + c.EndpointFrom + ")"
		return s, nil
	}
	return nil, fmt.Errorf("%s is a kineshim snapshot: use shimctl snapshot restore", found.Name)
}

// validScheme keeps other text before :// out of messages.
var validScheme = regexp.MustCompile(`^[a-z0-9+]+$`)

// serverSource returns the source at an address in the form of k3s's datastore-endpoint.
func serverSource(address string, access Access) (*Source, error) {
	tlsConfig, err := access.config()
	if err != nil {
		return nil, err
	}

	s := &Source{}
	address = strings.TrimSpace(address)
	scheme, rest, isURL := strings.Cut(address, "://")
	scheme = strings.ToLower(scheme)
	switch {
	case !isURL || !validScheme.MatchString(scheme):
		return nil, errors.New("the address must start with postgres://, mysql:// or https://")
	case scheme == "postgres" || scheme == "postgresql":
		s.Name, err = kinedb.PostgresName(address)
		s.Open = func(ctx context.Context) (*snapshot.Content, io.Closer, error) {
			return kinedb.OpenPostgres(ctx, address,
				&kinedb.TLSFiles{CA: access.CA, Cert: access.Cert, Key: access.Key})
		}
	case scheme == "mysql" || scheme == "mariadb":
		s.Name, err = kinedb.MySQLName(rest, tlsConfig != nil)
		s.Open = func(ctx context.Context) (*snapshot.Content, io.Closer, error) {
			return kinedb.OpenMySQL(ctx, rest, tlsConfig)
		}
	case scheme == "http" || scheme == "https":
		if strings.ContainsAny(rest, "@?") {
			err = errors.New("an etcd endpoint can't include a user, password or parameters: " +
				"use ETCDCTL_USER and ETCDCTL_PASSWORD")
		}
		c := etcdlive.Config{Endpoints: strings.Split(scheme+"://"+rest, ","), TLS: tlsConfig}
		c.User, c.Password, _ = strings.Cut(os.Getenv("ETCDCTL_USER"), ":")
		c.Password = cmp.Or(os.Getenv("ETCDCTL_PASSWORD"), c.Password)
		s.Name = address
		s.Open = func(ctx context.Context) (*snapshot.Content, io.Closer, error) { return etcdlive.Open(ctx, c) }
	default:
		return nil, fmt.Errorf("can't import from %s://: use postgres, mysql, https, or a file", scheme)
	}
	if err != nil {
		return nil, fmt.Errorf("%s://...: %w", scheme, err)
	}
	return s, nil
}

// openEtcdFile opens an etcd snapshot or database without its users and roles: they control access
// to that etcd, and would lock out k3s here.
func (s *Source) openEtcdFile(ctx context.Context) (*snapshot.Content, io.Closer, error) {
	f, err := etcddb.Read(s.Found.File)
	if err != nil {
		return nil, nil, err
	}

	s.Missing = nil
	if !s.Found.AddEtcdWAL(ctx, f) {
		s.Missing = append(s.Missing, "changes that etcd had written only to its WAL, not yet to this file: "+
			"the most recent writes before it stopped or was copied")
	}
	if f.Header.Access != nil {
		s.Missing = append(s.Missing, "its users and roles, which control access to that etcd")
		f.Header.Access = nil
	}
	return &f.Content, f, nil
}

// config returns the TLS settings, or nil if there are none.
func (a Access) config() (*tls.Config, error) {
	if a == (Access{}) {
		return nil, nil
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if a.CA != "" {
		pem, err := os.ReadFile(a.CA)
		if err != nil {
			return nil, err
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("--cacert: %s contains no certificate", a.CA)
		}
	}
	if a.Cert != "" || a.Key != "" {
		pair, err := tls.LoadX509KeyPair(a.Cert, a.Key)
		if err != nil {
			return nil, fmt.Errorf("--cert and --key: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

// heartbeatPrefixes are the keys whose last write doesn't matter.
var heartbeatPrefixes = []string{registry + "leases/", registry + "masterleases/", registry + "events/"}

// CheckUnreadWrites returns an error if the source's WAL has writes that the copy lacks, and that
// nothing would repeat.
func (s *Source) CheckUnreadWrites() error {
	if s.Found == nil {
		return nil
	}
	if s.Found.BrokenWAL && !s.Found.Original { // k3s itself couldn't read more of its own files
		return errors.New("the database's WAL is missing or unusable, so the newest changes would be lost. " +
			"Copy the files again, or add --incomplete to lose those changes")
	}
	for _, key := range s.Found.UnreadKeys {
		if !slices.ContainsFunc(heartbeatPrefixes, func(p string) bool { return strings.HasPrefix(key, p) }) {
			return fmt.Errorf("etcd stopped before it had stored its last write to %q in its database. "+
				"Run this again once k3s has been running on a majority of its servers, "+
				"or add --incomplete to lose that write", key)
		}
	}
	return nil
}
