package daemon

import (
	"context"

	"kineshim/enroll"
	"kineshim/postgres/pgupgrade"
)

// newPostgresSuccessor creates a copy of the databases under another major version of PostgreSQL;
// see datanode.Copies. Major version 0 is for removing leftovers.
func (n *node) newPostgresSuccessor(major int) (*pgupgrade.Successor, error) {
	c := pgupgrade.Config{Node: n.pc, Adopter: n.pg}
	now := enroll.LocalPostgres(n.config.Current(), n.pc.Secrets, n.log)
	c.Node.Settings, c.Node.Applications = now.Settings, now.Applications
	c.Node.TLS = n.certs.PostgresClient()
	if major == 0 {
		return pgupgrade.New(c)
	}
	ctx := context.Background() // the called functions have their own time limits
	var err error
	if c.Node.Secrets, err = n.pg.Dialer.PeerSecrets(ctx); err != nil {
		return nil, err
	}
	if c.BinDir, err = n.pg.ProgramsOf(ctx, major); err != nil {
		return nil, err
	}
	if have := n.pg.Major(); have > major {
		c.SourceBinDir, err = n.pg.ProgramsOf(ctx, have)
	}
	if err != nil {
		return nil, err
	}
	return pgupgrade.New(c)
}
