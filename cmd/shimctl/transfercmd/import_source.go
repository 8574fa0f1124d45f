package transfercmd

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
	"strings"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/etcddb"
	"kineshim/kineshim/snapshot/etcdlive"
	"kineshim/kineshim/snapshot/kinedb"
	"kineshim/kineshim/snapshot/opener"
)

// sourceAccess holds the TLS files for connecting to a source.
type sourceAccess struct{ ca, cert, key string }

// source is where an import reads from.
type source struct {
	// name is for display. It contains no password.
	name string
	// file is set if it is a SQLite file.
	file bool
	open func(context.Context) (*snapshot.Content, io.Closer, error)
	// missing describes what isn't imported. It is valid once the source is open, and nil if nothing
	// is ever skipped.
	missing *[]string
	// found is nil if the argument was a server's address.
	found *opener.Source
}

func (s source) close() {
	if s.found != nil {
		_ = s.found.Close() // read-only
	}
}

// warnings returns why the source may be incomplete or outdated. The source must be open.
func (s source) warnings() string {
	if s.found == nil {
		return ""
	}
	return renderWarnings(s.found.Warnings)
}

// findSource returns the source that the argument names. It doesn't connect.
func findSource(ctx context.Context, a *command.App, arg string, access sourceAccess) (source, error) {
	if path, ok := opener.SQLitePath(arg); ok {
		arg = path
	} else if strings.Contains(arg, "://") {
		return serverSource(arg, access)
	}
	found, err := openSource(ctx, a, arg, false)
	if err != nil {
		return source{}, err
	}
	s := source{name: found.Name}
	switch found.Kind {
	case opener.SQLite:
		s.file, s.open = true, found.OpenSQLite
	case opener.Etcd:
		s.missing = new([]string)
		s.open = func(ctx context.Context) (c *snapshot.Content, closer io.Closer, err error) {
			c, closer, *s.missing, err = openEtcdFile(ctx, found)
			return c, closer, err
		}
	case opener.Server:
		c := found.Server
		s, err = serverSource(c.Endpoint,
			sourceAccess{cmp.Or(access.ca, c.CAFile), cmp.Or(access.cert, c.CertFile), cmp.Or(access.key, c.KeyFile)})
		if s.name += " (from " + c.EndpointFrom + ")"; err != nil {
			err = fmt.Errorf("%s: %w", c.EndpointFrom, err)
		}
	default:
		err = fmt.Errorf("%s is a kineshim snapshot: use shimctl snapshot restore", found.Name)
	}
	if err != nil {
		return source{}, errors.Join(err, found.Close())
	}
	s.found = found
	return s, nil
}

// validScheme keeps other text before :// out of messages.
var validScheme = regexp.MustCompile(`^[a-z0-9+]+$`)

// serverSource returns the source at an address in the form of k3s's datastore-endpoint.
func serverSource(address string, access sourceAccess) (s source, err error) {
	tlsConfig, err := access.config()
	if err != nil {
		return s, err
	}
	address = strings.TrimSpace(address)
	scheme, rest, isURL := strings.Cut(address, "://")
	switch scheme = strings.ToLower(scheme); {
	case !isURL || !validScheme.MatchString(scheme):
		return s, errors.New("the address must start with postgres://, mysql:// or https://")
	case scheme == "postgres" || scheme == "postgresql":
		s.name, err = kinedb.PostgresName(address)
		s.open = func(ctx context.Context) (*snapshot.Content, io.Closer, error) {
			return kinedb.OpenPostgres(ctx, address,
				&kinedb.TLSFiles{CA: access.ca, Cert: access.cert, Key: access.key})
		}
	case scheme == "mysql" || scheme == "mariadb":
		s.name, err = kinedb.MySQLName(rest, tlsConfig != nil)
		s.open = func(ctx context.Context) (*snapshot.Content, io.Closer, error) {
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
		s.name = address
		s.open = func(ctx context.Context) (*snapshot.Content, io.Closer, error) { return etcdlive.Open(ctx, c) }
	default:
		return s, fmt.Errorf("can't import from %s://: use postgres, mysql, https, or a file", scheme)
	}
	if err != nil {
		return source{}, fmt.Errorf("%s://...: %w", scheme, err)
	}
	return s, nil
}

// openEtcdFile opens an etcd snapshot or database without its users and roles: they control access
// to that etcd, and would lock out k3s here.
func openEtcdFile(ctx context.Context, found *opener.Source) (
	c *snapshot.Content, closer io.Closer, missing []string, err error) {
	f, err := etcddb.Read(found.File)
	if err != nil {
		return nil, nil, nil, err
	}
	if !found.AddEtcdWAL(ctx, f) {
		missing = append(missing, "changes that etcd had written only to its WAL, not yet to this file: "+
			"the most recent writes before it stopped or was copied")
	}
	if f.Header.Access != nil {
		missing = append(missing, "its users and roles, which control access to that etcd")
		f.Header.Access = nil
	}
	return &f.Content, f, missing, nil
}

// config returns the TLS settings, or nil if there are none.
func (a sourceAccess) config() (*tls.Config, error) {
	if a == (sourceAccess{}) {
		return nil, nil
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if a.ca != "" {
		pem, err := os.ReadFile(a.ca)
		if err != nil {
			return nil, err
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("--cacert: %s contains no certificate", a.ca)
		}
	}
	if a.cert != "" || a.key != "" {
		pair, err := tls.LoadX509KeyPair(a.cert, a.key)
		if err != nil {
			return nil, fmt.Errorf("--cert and --key: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}
