package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

const (
	// dropAttempts of 5 s each outlast client_connection_check_interval.
	dropAttempts = 3
	// These are SQLSTATEs.
	objectInUse, hasDependents = "55006", "2BP01"
)

// ApplicationDatabase is a database that is, or once was, an application's.
type ApplicationDatabase struct {
	Name, Owner string
	Bytes       uint64
	Sessions    int32
}

const listDatabases = `SELECT json_agg(json_build_object('Name', datname, 'Owner', pg_get_userbyid(datdba),
	'Bytes', pg_database_size(d.oid),
	'Sessions', (SELECT count(*) FROM pg_stat_activity WHERE datid = d.oid AND usesysid = datdba AND leader_pid IS NULL)))
	FROM pg_database d`

// ApplicationDatabases lists them on a primary, whether or not they are configured.
func (ad *Admin) ApplicationDatabases(ctx context.Context) (all []ApplicationDatabase, err error) {
	if err := ad.queryPrimary(ctx, listDatabases, &all); err != nil {
		return nil, fmt.Errorf("list the databases: %w", err)
	}
	return slices.DeleteFunc(all, func(d ApplicationDatabase) bool {
		return postgres.ValidateApplicationName(d.Name) != nil || postgres.ValidateApplicationName(d.Owner) != nil
	}), nil
}

// ApplicationVerifier returns the verifier of a user's password; "" if there is none.
func (ad *Admin) ApplicationVerifier(ctx context.Context, user string) (verifier string, err error) {
	if err := postgres.ValidateApplicationName(user); err != nil {
		return "", err
	}
	err = ad.queryPrimary(ctx,
		`SELECT to_json(rolpassword) FROM pg_authid WHERE rolpassword IS NOT NULL AND rolname = '`+user+`'`, &verifier)
	return verifier, err
}

func (ad *Admin) queryPrimary(ctx context.Context, query string, out any) error {
	conn, err := ad.connectUnlogged(ctx)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	_, err = pgsession.QueryJSON(ctx, conn, query, out)
	return err
}

// DropApplication drops a database, and its owner unless that is to be kept or owns something else. It
// terminates no session, because a commit that waits for the standby would become visible.
func (ad *Admin) DropApplication(ctx context.Context, database, owner string, keepOwner bool) error {
	conn, err := ad.connectUnlogged(ctx)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	for range dropAttempts {
		err = pgsession.Execute(ctx, conn, `DROP DATABASE IF EXISTS `+pgx.Identifier{database}.Sanitize())
		if pgsession.SQLState(err) != objectInUse {
			break
		}
	}
	if err != nil || keepOwner {
		return err
	}
	if err := forbidBulkLoad(ctx, conn, owner); err != nil { // a role with a privilege can't be dropped
		return err
	}
	err = pgsession.Execute(ctx, conn, `DROP ROLE IF EXISTS `+pgx.Identifier{owner}.Sanitize())
	if pgsession.SQLState(err) == hasDependents {
		return nil
	}
	return err
}
