package config

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kineshim/internal/cli/textinput"
	"kineshim/internal/fsutil"
)

// ApplicationsSection is the key of Applications.
const ApplicationsSection = "applications"

// Applications configures access to the primary's PostgreSQL for other applications.
type Applications struct {
	// Port is served on the virtual addresses; 0: it isn't.
	Port int `yaml:"port,omitempty"`
	// Listen are additional addresses, host:port.
	Listen []string `yaml:"listen,omitempty"`
	// CertFile and KeyFile are the server's certificate; "": see AutomaticTLS.
	CertFile string `yaml:"cert_file,omitempty"`
	KeyFile  string `yaml:"key_file,omitempty"`
	// AcceptPlainText confirms that queries and results may be readable on the network. Passwords
	// aren't, because of SCRAM.
	AcceptPlainText bool `yaml:"accept_plain_text,omitempty"`
	// PlainTextFrom are the networks that need no TLS under AutomaticTLS, besides the cluster's own.
	PlainTextFrom []string `yaml:"plain_text_from,omitempty"`
	// From are the networks from which applications may connect; empty: all.
	From []string `yaml:"from,omitempty"`
	// Requests lets labeled Secrets add to Databases.
	Requests DatabaseRequests `yaml:"requests,omitempty"`
	// Databases are created if they don't exist. A database that is removed from the list is kept,
	// but can't be reached anymore.
	Databases []Application `yaml:"databases,omitempty"`
}

// Application is a database with the role that owns it.
type Application struct {
	// Name is the database's name. User is the role's; "" is the same as Name.
	Name string `yaml:"name"`
	User string `yaml:"user,omitempty"`
	// Namespace owns the database: a labeled Secret in it gets the credentials. "": only the operator does.
	Namespace string `yaml:"namespace,omitempty"`
	// PasswordFile contains the password, or PostgreSQL's verifier for it. It must exist on both
	// nodes.
	PasswordFile string `yaml:"password_file"`
	// Connections is added to the role's limit of sessions; 0 is DefaultAppConnections.
	Connections int `yaml:"connections,omitempty"`
	// Locale is that of a new database, for linguistic sorting; "": it sorts by code point.
	Locale string `yaml:"locale,omitempty"`
	// Extensions are created in the database, including those that need a superuser.
	Extensions []string `yaml:"extensions,omitempty"`
	// AllowBulkLoad lets the user set session_replication_role, which turns off foreign keys and triggers.
	AllowBulkLoad bool `yaml:"allow_bulk_load,omitempty"`
	// DumpEvery replaces Backup.DatabasesEvery for this database, unless it is 0.
	DumpEvery time.Duration `yaml:"dump_every,omitempty"`
	// Copies are the databases that were restored beside this one. The user may connect to them, but they
	// are neither created nor backed up.
	Copies []string `yaml:"copies,omitempty"`
}

// Names returns the database's name, and those of its copies.
func (a Application) Names() []string { return append([]string{a.Name}, a.Copies...) }

// WithoutCopies returns a list in which no database has copies.
func WithoutCopies(all []Application) []Application {
	all = slices.Clone(all)
	for i := range all {
		all[i].Copies = nil
	}
	return all
}

// ReadPassword returns the content of PasswordFile, without the trailing newline.
func (a Application) ReadPassword() (string, error) {
	b, err := fsutil.ReadExternal(a.PasswordFile)
	return strings.TrimRight(string(textinput.Lenient(b)), "\r\n"), err
}

const (
	// DefaultAppConnections suits a small connection pool.
	DefaultAppConnections = 20
	// maxAppConnections is PostgreSQL's own limit.
	maxAppConnections = 1<<18 - 1
	// AppsConnecting is how many connections of applications may be in the login phase, in addition
	// to established ones.
	AppsConnecting  = 20
	maxApplications = 100
	// MaxCopies limits the copies of one database.
	MaxCopies = 10
	// minDumpEvery limits Application.DumpEvery, because each dump reads and uploads the whole database.
	minDumpEvery = 5 * time.Minute
)

// Enabled reports whether any key is set.
func (a Applications) Enabled() bool {
	hasList := len(a.Listen)+len(a.Databases)+len(a.From)+len(a.PlainTextFrom) > 0
	return a.Port != 0 || hasList || a.AcceptPlainText || a.TLS() != ClientTLS{} || !a.Requests.IsZero()
}

// AutomaticTLS reports whether each server offers TLS with a key of its own, and admits plain text only
// from the cluster's machines and pods.
func (a Applications) AutomaticTLS() bool {
	return a.Enabled() && !a.AcceptPlainText && !a.TLS().Enabled()
}

// Networks parses From.
func (a Applications) Networks() ([]netip.Prefix, error) { return parseNetworks(a.From) }

// PlainTextNetworks parses PlainTextFrom.
func (a Applications) PlainTextNetworks() ([]netip.Prefix, error) {
	return parseNetworks(a.PlainTextFrom)
}

func parseNetworks(all []string) ([]netip.Prefix, error) {
	var out []netip.Prefix
	for _, s := range all {
		p, err := netip.ParsePrefix(s)
		if err != nil {
			return nil, fmt.Errorf("%q is not a network such as 192.168.1.0/24", s)
		}
		out = append(out, p.Masked())
	}
	return out, nil
}

// TotalConnections is the maximum number of sessions of all applications.
func (a Applications) TotalConnections() int {
	n := 0
	for _, d := range a.Databases {
		n += d.Connections
	}
	return n
}

// TLS returns the files for applications' connections.
func (a Applications) TLS() ClientTLS { return ClientTLS{CertFile: a.CertFile, KeyFile: a.KeyFile} }

func (a *Applications) setDefaults() {
	for i := range a.Databases {
		d := &a.Databases[i]
		setInt(&d.Connections, DefaultAppConnections)
		if d.User == "" {
			d.User = d.Name
		}
	}
}

func (m *fieldErrors) applications(n *Node) {
	a := n.Applications
	if !a.Enabled() {
		return
	}
	if a.Port != 0 {
		m.port("applications.port", a.Port)
		if len(n.VIPs) == 0 {
			m.add("applications.port", "there are no vips to listen on; use applications.listen")
		}
	}
	if a.Port == 0 && len(a.Listen) == 0 {
		m.add("applications", "neither port nor listen is set")
	}
	for i, hp := range a.Listen {
		m.hostPort(fmt.Sprintf("applications.listen.%d", i), hp)
	}
	if _, err := a.Networks(); err != nil {
		m.add("applications.from", "%v", err)
	}
	m.tls("applications", a.TLS())
	if _, err := a.PlainTextNetworks(); err != nil {
		m.add("applications.plain_text_from", "%v", err)
	}
	if len(a.PlainTextFrom) > 0 && !a.AutomaticTLS() {
		m.add("applications.plain_text_from", "has no effect with cert_file or accept_plain_text: remove it")
	}
	m.databases(n)
	m.databaseRequests(a)
}

func (m *fieldErrors) databases(n *Node) {
	all := n.Applications.Databases
	if len(all) > maxApplications {
		m.add("applications.databases", "has %d entries; the limit is %d", len(all), maxApplications)
	}
	names := map[string]bool{}
	for i, d := range all {
		key := fmt.Sprintf("applications.databases.%d", i)
		for _, name := range d.Names() {
			if names[name] {
				m.add(key, "the database %q is listed twice", name)
			}
			names[name] = true
		}
		if len(d.Copies) > MaxCopies {
			m.add(key+".copies", "has %d names; the limit is %d", len(d.Copies), MaxCopies)
		}
		if d.DumpEvery != 0 {
			m.between(key+".dump_every", d.DumpEvery, minDumpEvery, maxDumpEvery)
		}
		if !filepath.IsAbs(d.PasswordFile) {
			m.add(key+".password_file", "%q is not an absolute path", d.PasswordFile)
		}
		if d.Connections < 1 || d.Connections > maxAppConnections {
			m.add(key+".connections", "%d must be at least 1, and at most %d", d.Connections, maxAppConnections)
		}
	}
}
