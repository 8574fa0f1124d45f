package appdump

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/databases/sqlscript"
	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgsession"
	pb "kineshim/proto"
)

// maxStatement limits how much of a skipped statement is quoted, in bytes.
const maxStatement = 200

// Restore replaces the content of a database with a dump, atomically; see admin.ReplaceDatabase. It
// works on the primary only, and needs disk space for both contents. The configured user owns all
// objects, and gets their owner's privileges. Those of PUBLIC are restored too, but no other role's.
// The locale is the dump's. dump must not block once ctx is done.
//
// Indexes, constraints, triggers and the like that can't be created are skipped. If the database has
// tables, that needs AllowPartial.
func (d Databases) Restore(
	ctx context.Context, r *pb.RestoreDatabaseRequest, dump io.Reader,
) (_ *pb.RestoreDatabaseResponse, err error) {
	done := d.ReportLoad()
	defer done()

	ctx, finish := d.watchSpace(ctx)
	defer finish(&err)
	var skipped []string
	a, dump, err := d.prepareRestore(ctx, r.GetName(), dump)
	if err == nil {
		err = d.Postgres.ReplaceDatabase(ctx, a, r.GetSettings(), d.Disconnect, func(conninfo string) (err error) {
			if skipped, err = d.load(ctx, conninfo, a, dump, true); err != nil {
				return err
			}
			if len(skipped) > 0 && !r.GetAllowPartial() {
				if err := d.refusePartial(ctx, a.Database, skipped); err != nil {
					return err
				}
			}
			if err := d.analyze(ctx, conninfo, a.User); err != nil {
				return err
			}
			if !d.IsPrimary() {
				return fmt.Errorf("%w: run this again on the new primary", postgres.ErrNotPrimary)
			}
			return nil
		})
	}
	if err != nil {
		return nil, fmt.Errorf("restore database %s: %w", r.GetName(), err)
	}
	return &pb.RestoreDatabaseResponse{Skipped: skipped}, nil
}

func (d Databases) refusePartial(ctx context.Context, name string, skipped []string) error {
	if _, hasContent, err := d.Inspect(ctx, name); err != nil || !hasContent {
		return err
	}
	return fmt.Errorf("nothing has changed, because these can't be created: %s. "+
		"To replace the database without them, add --allow-partial", strings.Join(skipped, "; "))
}

// Try loads a dump as Restore does, and discards the result. An error says nothing about the dump.
func (d Databases) Try(
	ctx context.Context, r *pb.RestoreDatabaseRequest, dump io.Reader,
) (_ *pb.RestoreDatabaseResponse, err error) {
	if !r.GetSchemaOnly() {
		var finish func(*error)
		ctx, finish = d.watchSpace(ctx)
		defer finish(&err)
	}
	if d.Upgrading != nil && d.Upgrading() { // it would copy the staging database too
		return nil, errors.New("dumps aren't loaded during an upgrade of PostgreSQL: try again afterwards")
	}
	result := new(pb.RestoreDatabaseResponse)
	a, dump, err := d.prepareRestore(ctx, r.GetName(), dump)
	if err == nil {
		err = d.Postgres.TryDatabase(ctx, a, func(conninfo string) (err error) {
			result.Skipped, err = d.load(ctx, conninfo, a, dump, !r.GetSchemaOnly())
			if ctx.Err() == nil && isDumpsFault(err) {
				result.Failure, err = err.Error(), nil
			}
			if err == nil && !d.IsPrimary() {
				return postgres.ErrNotPrimary
			}
			return err
		})
	}
	if err != nil {
		return nil, fmt.Errorf("load the dump: %w", err)
	}
	return result, nil
}

// isDumpsFault reports whether pg_restore or PostgreSQL has refused a dump's content.
func isDumpsFault(err error) bool {
	_, exited := errors.AsType[*exec.ExitError](err)
	return (exited || isStatementError(err)) && !interrupted.MatchString(err.Error())
}

// isStatementError reports whether a statement has failed by its own fault, in a session that continues.
func isStatementError(err error) bool {
	refusal, ok := errors.AsType[*pgconn.PgError](err)
	return ok && refusal.SeverityUnlocalized == "ERROR" && !serverFault.MatchString(refusal.Code)
}

// serverFault matches the SQLSTATEs of insufficient resources, a cancellation, and I/O errors.
var serverFault = regexp.MustCompile(`^5[378]`)

// interrupted matches errors that come from the server's state, not from the dump. The first are
// libpq's, in English; the others are the C library's.
var interrupted = regexp.MustCompile(`server closed the connection|no connection to the server|connection to server|` +
	`terminating connection|signal: |No space left on device|Cannot allocate memory`)

// prepare returns the application, with the dump's locale, and a reader of the whole dump.
func (d Databases) prepare(name string, dump io.Reader) (a postgres.Application, whole io.Reader, err error) {
	if a, err = d.find(name); err != nil {
		return a, nil, err
	}
	if !d.IsPrimary() {
		return a, nil, fmt.Errorf("%w: run this on the primary", postgres.ErrNotPrimary)
	}
	a.Locale, whole, err = localeOf(dump)
	if err == nil && len(a.Extensions) > 0 {
		a.ExtensionSchemas, whole, err = extensionSchemas(whole)
	}
	if err != nil {
		return a, nil, fmt.Errorf("read the dump: %w", err)
	}
	return a, whole, nil
}

// prepareRestore is prepare for a dump from the backup. Such a dump keeps the extensions that can't be
// added to the settings, or it couldn't be restored once its database has been dropped.
func (d Databases) prepareRestore(
	ctx context.Context, name string, dump io.Reader,
) (a postgres.Application, whole io.Reader, err error) {
	if a, whole, err = d.prepare(name, dump); err != nil {
		return a, nil, err
	}
	return d.withConnectingExtensions(ctx, a, whole)
}

// load creates the tables and their rows, where any error is fatal, and then the rest, where it
// returns the statements that fail. No part passes through psql, which would run backslash commands.
func (d Databases) load(
	ctx context.Context, conninfo string, a postgres.Application, dump io.Reader, rows bool,
) ([]string, error) {
	// Except for the rows, the steps need only the table of contents, which is what a listing reads.
	var contents bytes.Buffer
	if err := d.pgRestore(ctx, io.TeeReader(dump, &contents), nil, "--list"); err != nil {
		return nil, err
	}
	into := []string{
		"--no-password", "--role=" + a.User, "--no-owner", "--no-privileges", "--no-tablespaces", "--no-subscriptions",
		"--dbname=" + conninfo,
	}
	tables := append([]string{"--exit-on-error", "--section=pre-data"}, into...)
	if err := d.pgRestore(ctx, bytes.NewReader(contents.Bytes()), nil, tables...); err != nil {
		return nil, explainRefusal(err, a.Database)
	}
	if rows {
		whole := io.MultiReader(bytes.NewReader(contents.Bytes()), dump)
		if err := d.loadRows(ctx, conninfo, a.User, whole); err != nil {
			return nil, err
		}
	}

	var failed failedStatements
	err := d.pgRestore(ctx, bytes.NewReader(contents.Bytes()), failed.add, append(into, "--section=post-data")...)
	if err != nil && (!failed.finished || failed.interrupted || len(failed.all) == 0) {
		return nil, err
	}

	if err := dropUpgradePublication(ctx, conninfo); err != nil {
		return nil, fmt.Errorf("drop the upgrade's publication: %w", err)
	}
	skipped := slices.DeleteFunc(failed.all, sqlscript.IsUpgradePublication)
	if !rows { // the privileges may name large objects
		return skipped, nil
	}

	rejected, err := d.restorePrivileges(ctx, conninfo, a.User, contents.Bytes())
	return append(skipped, rejected...), err
}

// dropUpgradePublication cleans up after a dump that was taken during a major upgrade. pg_restore's
// --no-publications would omit the application's own too.
func dropUpgradePublication(ctx context.Context, conninfo string) error {
	conn, err := pgconn.Connect(ctx, conninfo)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)

	return pgsession.Execute(ctx, conn, `DROP PUBLICATION IF EXISTS `+postgres.UpgradePublication)
}

// failedStatements collects them from pg_restore's messages.
type failedStatements struct {
	all []string
	// reason is the last error. finished means that pg_restore has gone through all statements.
	reason                string
	finished, interrupted bool
}

func (f *failedStatements) add(line string) {
	if _, reason, ok := strings.Cut(line, "could not execute query: "); ok {
		f.reason, f.interrupted = strings.Join(strings.Fields(reason), " "), f.interrupted || interrupted.MatchString(reason)
	}
	if statement, ok := strings.CutPrefix(line, "Command was: "); ok {
		statement = strings.ToValidUTF8(statement[:min(len(statement), maxStatement)], "")
		f.all = append(f.all, fmt.Sprintf("%s (%s)", strings.TrimSuffix(statement, ";"), strings.ToValidUTF8(f.reason, "")))
	} else if n := len(f.all) - 1; n >= 0 && strings.HasPrefix(line, "ADD CONSTRAINT ") { // after ALTER TABLE
		f.all[n] = strings.ToValidUTF8(strings.Join(strings.Fields(line)[1:3], " "), "") + ": " + f.all[n]
	}
	f.finished = f.finished || strings.Contains(line, "errors ignored on restore")
}

// pgRestore runs pg_restore on as much of the dump as it reads.
func (d Databases) pgRestore(ctx context.Context, dump io.Reader, onError func(string), args ...string) error {
	return d.feed(ctx, dump, pgexec.Program{
		Name: "pg_restore", OnError: onError, LowPriority: true, Args: append([]string{"--format=custom"}, args...),
	})
}

// feed runs a program with the dump as its input, and returns when nothing reads the dump any longer.
func (d Databases) feed(ctx context.Context, dump io.Reader, p pgexec.Program) error {
	in, input, err := os.Pipe()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.In = in
	exited := d.start(ctx, in, p)
	_, err = io.Copy(input, d.paced(ctx, dump))
	var pipeErr *os.PathError
	stoppedReading := errors.As(err, &pipeErr) && pipeErr.Path == input.Name() && errors.Is(err, syscall.EPIPE)
	input.Close()
	if err != nil && !stoppedReading {
		cancel()
		<-exited // killed
		return fmt.Errorf("read the dump: %w", err)
	}
	return <-exited
}
