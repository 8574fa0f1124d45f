package admin

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/failover/postgres"
	"kineshim/failover/postgres/pgsession"
)

//go:embed extensions.sql
var extensionProcedures string

// ensureExtensions creates or updates the application's extensions in a database. One that fails doesn't
// prevent the others.
func (ad *Admin) ensureExtensions(ctx context.Context, database string, a postgres.Application) error {
	if len(a.Extensions) == 0 {
		return nil
	}
	conn, err := ad.process.Connect(ctx, database, "on")
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	setup := extensionProcedures
	for _, schema := range a.ExtensionSchemas {
		setup += fmt.Sprintf(`CREATE SCHEMA IF NOT EXISTS %s AUTHORIZATION "%s";`, pgx.Identifier{schema}.Sanitize(), a.User)
	}
	if err := pgsession.Execute(ctx, conn, setup); err != nil {
		return fmt.Errorf("prepare the extensions: %w", err)
	}
	var errs []error
	for _, entry := range a.Extensions {
		errs = append(errs, ad.ensureExtension(ctx, conn, a, entry))
	}
	return errors.Join(errs...)
}

func (ad *Admin) ensureExtension(ctx context.Context, conn *pgconn.PgConn, a postgres.Application, entry string) error {
	all, err := ad.conf.Packages().Resolve(entry)
	if err != nil {
		return err
	}
	var visible []string
	for i, e := range all {
		visible = append(visible, e.Name)
		version := ""
		if i == len(all)-1 {
			_, version = postgres.SplitExtension(entry)
		}
		schema := cmp.Or(e.Schema, a.ExtensionSchemas[e.Name], "public")
		args := [][]byte{
			[]byte(e.Name), []byte(version), []byte(schema), []byte(a.User), fmt.Append(nil, e.Trusted),
			[]byte("{" + strings.Join(visible, ",") + "}"),
		}
		r := conn.ExecParams(ctx, `CALL pg_temp.ensure_extension($1, $2, $3, $4, $5, $6)`, args, nil, nil, nil).Read()
		if r.Err != nil && ad.conf.AwaitsPreload(e.Name) {
			return fmt.Errorf("the extension %s isn't preloaded yet: first restart kineshim, as shimctl status shows (%w)",
				e.Name, r.Err)
		}
		if r.Err != nil {
			return fmt.Errorf("create or update the extension %s: %w", e.Name, r.Err)
		}
	}
	return nil
}

// ExtensionsIn returns the extensions that were added to a database, on a primary or a standby.
func (ad *Admin) ExtensionsIn(ctx context.Context, database string) (names []string, _ error) {
	conn, err := ad.process.ConnectToInspect(ctx, database)
	if err != nil {
		return nil, err
	}
	defer pgsession.CloseSession(conn)
	_, err = pgsession.QueryJSON(ctx, conn,
		`SELECT to_json(ARRAY(SELECT extname FROM pg_extension WHERE extname <> 'plpgsql' ORDER BY 1))`, &names)
	return names, err
}
