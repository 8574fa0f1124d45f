package pgproxy

import (
	"net/netip"
	"testing"
)

func TestRelay_UpdateClosesOnlyWhatItWouldRefuse(t *testing.T) {
	for name, revoke := range map[string]func(*Config){
		"account":    func(c *Config) { c.Accounts = c.Accounts[1:] },
		"network":    func(c *Config) { c.From = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")} },
		"plain text": func(c *Config) { c.NoPlainText = true },
	} {
		t.Run(name, func(t *testing.T) {
			p := newFakePostgres(t)
			r, at := start(t, &fakeGate{}, p.socket, func(c *Config) {
				c.Accounts = append(c.Accounts, Account{"old", "clerk"})
				c.MaxConnections = 1
			})
			client, server := connected(t, p, at)
			next := Config{Accounts: []Account{{"shop", "clerk"}, {"new", "clerk"}}, MaxConnections: 3}
			withTLS(t, newAuthority(t))(&next)
			r.Update(next)
			read(t, client, echo(t, server, "still open"))
			connected(t, p, at) // above the first limit

			revoke(&next)
			r.Update(next)
			readEnd(t, client)
			readEnd(t, server)
		})
	}
}

func TestRelay_HintsAtConfigurationOnlyIfThatCanHelp(t *testing.T) {
	r := &Relay{cfg: Config{Hint: "See the configuration."}}
	r.access.Store(&access{accounts: []Account{{"shop", "clerk"}}})

	for database, configurable := range map[string]bool{"wiki": true, "postgres": false} {
		err := r.admit(map[string]string{"user": "clerk", "database": database})
		if hint := r.hint(err); err == nil || (hint == r.cfg.Hint) != configurable {
			t.Errorf("admit(%s) = %v, hint %q; want a refusal, with Config.Hint: %t", database, err, hint, configurable)
		}
	}
}
