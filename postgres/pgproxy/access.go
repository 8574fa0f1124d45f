package pgproxy

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
)

// errOnlyOwnDatabases is for the database postgres, which no configuration can open to an account.
var errOnlyOwnDatabases = errors.New("a user can connect only to its own databases")

// access is the part of Config that can change while the relay runs.
type access struct {
	accounts    []Account
	from        []netip.Prefix
	tls         *tls.Config
	noPlainText bool
}

// Update applies Accounts, From, MaxConnections, TLS and NoPlainText, and ignores the other fields.
// It closes only the connections that would now be refused. A lower limit closes none.
func (r *Relay) Update(cfg Config) {
	r.access.Store(&access{accounts: cfg.Accounts, from: cfg.From, tls: cfg.TLS, noPlainText: cfg.NoPlainText})
	r.limiter.SetLimits(cfg.MaxConnections, cfg.MaxConnections-min(leftToOthers, cfg.MaxConnections/4))
	r.cut(func(l *link) bool { return l.checkAccess() != nil }, "the configuration no longer admits them")
}

// checkAccess returns why the client may not connect; nil also before its startup packet.
func (l *link) checkAccess() error {
	params := l.params.Load()
	switch {
	case params == nil:
		return nil
	case !l.relay.cfg.Proven && !l.relay.allowedFrom(l.raw.RemoteAddr()):
		return fmt.Errorf("connections from %s are not allowed", l.raw.RemoteAddr())
	case l.relay.access.Load().noPlainText && l.encrypted() == nil:
		return errors.New("connections without TLS are not allowed: set sslmode=require")
	}
	return l.relay.admit(*params)
}

// allowedFrom reports whether a client's address is in one of the networks.
func (r *Relay) allowedFrom(addr net.Addr) bool {
	from := r.access.Load().from
	if len(from) == 0 {
		return true
	}
	at, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return false
	}
	for _, p := range from {
		if p.Contains(at.Addr().Unmap().WithZone("")) {
			return true
		}
	}
	return false
}

func databaseIn(params map[string]string) string { return cmp.Or(params["database"], params["user"]) }

// admit returns nil if the startup parameters belong to an account.
func (r *Relay) admit(params map[string]string) error {
	user, database := params["user"], databaseIn(params)
	if r.cfg.Everywhere != nil && r.cfg.Everywhere(user) {
		return nil
	}
	if v, asks := params["replication"]; asks {
		if r.cfg.Replicator != "" && user == r.cfg.Replicator {
			return nil
		}
		return fmt.Errorf("user %[2]q may not replicate here (%[1]q)", v, user)
	}
	for _, a := range r.access.Load().accounts {
		if a.User == user && a.Database == database {
			return nil
		}
	}

	err := fmt.Errorf("user %q with database %q is not one of kineshim's configured %s", user, database, r.cfg.For)
	if database == "postgres" {
		return fmt.Errorf("%w: %w", err, errOnlyOwnDatabases)
	}
	return err
}

// hint returns the remedy for an error of checkAccess.
func (r *Relay) hint(refusal error) string {
	if errors.Is(refusal, errOnlyOwnDatabases) {
		return "Set the client's maintenance database to the user's own. No setting of kineshim changes this."
	}
	return r.cfg.Hint
}
