package admin

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/netio/pgwire"
	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgsession"
)

// What postgres/pgupgrade needs to copy databases from the peer's server to another one: superuser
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
// writes, and name no database. They carry pgsession.GuardedSettings for the major version of the server
// that the caller will connect to; with 0, those that every version accepts.
func (ad *Admin) SuperuserConninfo(
	ctx context.Context, applicationName string, major int,
) (own, peer string, err error) {
	path := ad.dir.Path("superuser.pgpass")
	if err := ad.dir.WriteFile(path, fmt.Appendf(nil, "*:*:*:%s:%s\n", postgres.Superuser,
		ad.dialer.SuperuserPassword())); err != nil {
		return "", "", err
	}
	if err := ad.conf.WriteTLS(); err != nil {
		return "", "", err
	}
	// Of duplicate keywords, the last one counts.
	who := fmt.Sprintf(" user=%s passfile=%s", postgres.Superuser, pgconf.ConninfoQuote(path)) +
		SessionOptions(pgsession.GuardedSettings(major, nil))
	own = fmt.Sprintf("host=%s port=%d application_name=%s", pgconf.ConninfoQuote(ad.cfg.SocketDir), ad.cfg.Port,
		applicationName)
	return own + who, ad.conf.PeerConninfo(applicationName, ad.dialer.PeerAddress(ctx)) + who, nil
}

// optionSeparator matches what must be escaped in a value within the parameter options.
var optionSeparator = regexp.MustCompile(`[[:space:]\\]`)

// SessionOptions returns settings as the end of a connection string, for PostgreSQL's programs. They
// replace all settings that the string already has.
func SessionOptions(settings map[string]string) string {
	var options []string
	for _, setting := range slices.Sorted(maps.Keys(settings)) {
		options = append(options, "-c "+setting+"="+optionSeparator.ReplaceAllString(settings[setting], `\$0`))
	}
	return " options=" + pgconf.ConninfoQuote(strings.Join(options, " "))
}
