package admin

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/statedir"
)

// BorrowRole calls use with a connection string, without a database, that logs in as the role. It is
// only for a major upgrade's copy: the role loses its password, connection limit and settings.
func (ad *Admin) BorrowRole(ctx context.Context, role string, use func(conninfo string) error) (err error) {
	conn, err := ad.Superuser(ctx, "template1", map[string]string{"synchronous_commit": "local"})
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)

	password := rand.Text()
	verifier, err := postgres.SCRAMVerifier(password)
	if err != nil {
		return err
	}
	alter := "ALTER ROLE " + pgx.Identifier{role}.Sanitize()
	borrow := fmt.Sprintf(`%s CONNECTION LIMIT -1 PASSWORD '%s'; %[1]s RESET ALL`, alter, verifier)
	if err := pgsession.Execute(ctx, conn, borrow); err != nil {
		return fmt.Errorf("log in as %s: %w", role, err)
	}

	passfile := ad.dir.Path("borrowed.pgpass")
	if err := ad.dir.WriteFile(passfile, fmt.Appendf(nil, "*:*:*:*:%s\n", password)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, statedir.RemoveDurably(passfile)) }()

	conninfo := fmt.Sprintf("host=%s port=%d user=%s passfile=%s", pgconf.ConninfoQuote(ad.cfg.SocketDir), ad.cfg.Port,
		pgconf.ConninfoQuote(role), pgconf.ConninfoQuote(passfile))
	if err := use(conninfo); err != nil {
		return err
	}
	return pgsession.Execute(ctx, conn, alter+" PASSWORD NULL")
}
