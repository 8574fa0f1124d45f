package admin

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/failover/postgres"
	"kineshim/failover/postgres/pgconf"
	"kineshim/internal/netio/pgwire"
)

// What failover/pgupgrade needs to copy databases from the peer's server to another one: superuser
// sessions on both, and PostgreSQL's own programs.

// Superuser opens a superuser session on a database of the running server. more are extra settings.
func (ad *Admin) Superuser(ctx context.Context, database string, more map[string]string) (*pgconn.PgConn, error) {
	if _, err := ad.process.Current(); err != nil {
		return nil, err
	}
	return ad.dialer.ConnectAs(ctx, false, postgres.Superuser, database, pgwire.SessionSettings(more))
}

// PeerSuperuser opens one on a database of the peer's server, which must admit Superuser.
func (ad *Admin) PeerSuperuser(ctx context.Context, database string, more map[string]string) (*pgconn.PgConn, error) {
	return ad.dialer.ConnectAs(ctx, true, postgres.Superuser, database, pgwire.SessionSettings(more))
}

// SuperuserConninfo returns the connection strings with which PostgreSQL's own programs open such
// sessions, on this server and on the peer's. Both refer to a password file, which this call
// writes, and name no database.
func (ad *Admin) SuperuserConninfo(ctx context.Context, applicationName string) (own, peer string, err error) {
	path := ad.dir.Path("superuser.pgpass")
	if err := ad.dir.WriteFile(path, fmt.Appendf(nil, "*:*:*:%s:%s\n", postgres.Superuser,
		ad.dialer.LoadSecrets().Superuser)); err != nil {
		return "", "", err
	}
	if err := ad.conf.WriteTLS(); err != nil {
		return "", "", err
	}
	// Of duplicate keywords, the last one counts.
	who := fmt.Sprintf(" user=%s passfile=%s", postgres.Superuser, pgconf.ConninfoQuote(path))
	own = fmt.Sprintf("host=%s port=%d application_name=%s", pgconf.ConninfoQuote(ad.cfg.SocketDir), ad.cfg.Port,
		applicationName)
	return own + who, ad.conf.PeerConninfo(applicationName, ad.dialer.PeerAddress(ctx)) + who, nil
}
