package admin

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgpackages"
	"kineshim/postgres/pgsession"
)

//go:embed extensions.sql
var extensionProcedures string

// ErrNotPreloaded means that an extension's library is only loaded with the next start. A rolling restart
// of 0.7.0 looks for its text, so that must not change.
var ErrNotPreloaded = errors.New("isn't preloaded yet")

// RejectedExtension matches, with errors.Is, the error for an entry of Application.Extensions that
// PostgreSQL has rolled back, for a reason that neither a retry nor a restart will remove.
type RejectedExtension struct{ Database, Entry string }

func (r RejectedExtension) Error() string { return "create or update the extension " + r.Entry }

// transientStates are the SQLSTATEs, or their classes, of a lost connection, a read-only server, a
// deadlock, a lack of resources, a lock timeout, a cancellation and an I/O error.
var transientStates = []string{"08", "25006", "40", "53", "55P03", "57", "58030"}

func isRejection(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || e.SeverityUnlocalized != "ERROR" {
		return false
	}
	return !slices.ContainsFunc(transientStates, func(state string) bool { return strings.HasPrefix(e.Code, state) })
}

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

	for _, schema := range a.ExtensionSchemas {
		create := fmt.Sprintf(`CREATE SCHEMA IF NOT EXISTS %s AUTHORIZATION "%s"`,
			pgx.Identifier{schema}.Sanitize(), a.User)
		if err := pgsession.Execute(ctx, conn, create); err != nil {
			return fmt.Errorf("prepare the extensions: %w", err)
		}
	}

	var errs []error
	for _, entry := range a.Extensions {
		plan, err := ad.planExtension(ctx, conn, a, entry)
		if err == nil {
			err = ad.ensureExtension(ctx, database, a.User, plan)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// extensionPlan is how to apply one entry of Application.Extensions.
type extensionPlan struct {
	entry string
	// chain has the entry's extension last, after all that it requires. Each Schema is set.
	chain []pgpackages.Extension
	// isolated has the chain's schemas. It is empty if the whole chain is trusted.
	isolated []string
	// settings are those of the session. Its search path, which scripts may return to, has only
	// isolated schemas.
	settings map[string]string
}

func (ad *Admin) planExtension(
	ctx context.Context, conn *pgconn.PgConn, a postgres.Application, entry string,
) (extensionPlan, error) {
	chain, err := ad.conf.Packages().Resolve(entry)
	if err != nil {
		return extensionPlan{}, err
	}

	var present map[string]string
	_, err = pgsession.QueryJSON(ctx, conn, `SELECT coalesce(json_object_agg(extname, nspname), '{}')
		FROM pg_extension JOIN pg_namespace n ON n.oid = extnamespace`, &present)
	if err != nil {
		return extensionPlan{}, fmt.Errorf("list the extensions: %w", err)
	}

	plan := extensionPlan{entry: entry, chain: chain}
	untrusted := slices.ContainsFunc(chain, func(e pgpackages.Extension) bool { return !e.Trusted })
	var path []string
	for i, e := range chain {
		schema := cmp.Or(present[e.Name], e.Schema, a.ExtensionSchemas[e.Name], "public")
		chain[i].Schema = schema
		if untrusted && schema != "pg_catalog" && !slices.Contains(plan.isolated, schema) {
			plan.isolated = append(plan.isolated, schema)
			path = append(path, pgx.Identifier{schema}.Sanitize())
		}
	}

	plan.settings = pgsession.GuardedSettings(pgsession.Major(conn), map[string]string{
		"application_name": "kineshim", "synchronous_commit": "on",
		"search_path": strings.Join(append(path, "pg_temp"), ", "),
	})
	return plan, nil
}

// ensureExtension applies the plan in one transaction. Otherwise a failure could leave a required
// extension behind that isn't listed, and the database's dumps wouldn't restore.
func (ad *Admin) ensureExtension(ctx context.Context, database, user string, plan extensionPlan) error {
	failed := func(err error) error { return fmt.Errorf("create or update the extension %s: %w", plan.entry, err) }

	conn, err := ad.dialer.ConnectAs(ctx, false, postgres.Superuser, database, plan.settings)
	if err != nil {
		return failed(err)
	}
	defer pgsession.CloseSession(conn)

	// This must come first: it leaves the initial search path, which isn't isolated yet.
	if err := pgsession.Execute(ctx, conn, "BEGIN;\n"+extensionProcedures); err != nil {
		return failed(err)
	}

	var visible []string
	for i, e := range plan.chain {
		visible = append(visible, e.Name)
		version := ""
		if i == len(plan.chain)-1 {
			_, version = postgres.SplitExtension(plan.entry)
		}

		args := [][]byte{
			[]byte(e.Name), []byte(version), []byte(e.Schema), []byte(user), nameArray(plan.isolated), nameArray(visible),
		}
		err := conn.ExecParams(ctx, `CALL pg_temp.ensure_extension($1, $2, $3, $4, $5, $6)`, args, nil, nil, nil).Read().Err
		switch {
		case err == nil:
		case ad.conf.AwaitsPreload(e.Name):
			return fmt.Errorf("the extension %s %w: first restart kineshim, as shimctl status shows (%w)",
				e.Name, ErrNotPreloaded, err)
		case isRejection(err):
			return fmt.Errorf("%w: %w", RejectedExtension{Database: database, Entry: plan.entry}, err)
		default:
			return failed(err)
		}
	}

	if err := pgsession.Execute(ctx, conn, "COMMIT"); err != nil {
		return failed(err)
	}
	return nil
}

// nameArray returns the names as an array in PostgreSQL's text format.
func nameArray(names []string) []byte {
	escaper := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, `"`+escaper.Replace(name)+`"`)
	}
	return []byte("{" + strings.Join(quoted, ",") + "}")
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
