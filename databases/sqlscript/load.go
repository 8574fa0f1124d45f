// Package sqlscript loads a plain dump from another server into an empty database.
//
// It replaces psql, whose backslash commands would let a dump run programs and open other sessions.
// Only the session's privileges limit the SQL. Statements are skipped for convenience, not for safety.
package sqlscript

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

const (
	maxNotes = 20
	// These are SQLSTATEs.
	undefinedObject, duplicateSchema = "42704", "42P06"
)

var (
	// foreign statements are about the other server's roles, tablespaces, databases and statistics.
	foreign = regexp.MustCompile(`(?s)^(ALTER .*[^,\s]\s+OWNER TO ("([^"]|"")+"|\w+)$|(?i:GRANT|REVOKE)\s|` +
		`ALTER DEFAULT PRIVILEGES |(RE)?SET (SESSION AUTHORIZATION|ROLE|default_tablespace)\b|` +
		`(CREATE|DROP|COMMENT ON) DATABASE |COMMENT ON (EXTENSION|SCHEMA "?public"?) |` +
		`SELECT \* FROM pg_catalog\.pg_restore_(relation|attribute)_stats\()`)
	// reported statements are skipped too, but may be missed. The match ends before any secret value.
	reported = regexp.MustCompile(`^(CREATE|ALTER|COMMENT ON) (DATABASE|ROLE|SUBSCRIPTION) \S+( IN DATABASE \S+)?` +
		`( SET [\w."]+)?`)
	// cleanup is what pg_dump --clean puts before the first object.
	cleanup  = regexp.MustCompile(`^(DROP |ALTER |CREATE OR REPLACE VIEW |SELECT pg_catalog\.lo_unlink)`)
	create   = regexp.MustCompile(`(?i)^CREATE\s`)
	copyFrom = regexp.MustCompile(`(?is)^COPY\b.*\bFROM\s+stdin\b`)
	connect  = regexp.MustCompile(`^\\c(?:onnect)? +(?:-reuse-previous=on "dbname='(.*)'"|"(.*)"|([^\s;]+);?)$`)
	harmless = regexp.MustCompile(`^\\((un)?restrict \w+|encoding SQL_ASCII|set ON_ERROR_STOP \w+)$`)

	createDatabase     = regexp.MustCompile(`^CREATE DATABASE (?:"([^"]+)"|(\S+))`)
	upgradePublication = regexp.MustCompile(`^(CREATE|ALTER|COMMENT ON) PUBLICATION "?` +
		postgres.UpgradePublication + `"? `)
)

// IsUpgradePublication reports whether a dump's statement is about the publication of a major
// upgrade. A loaded database must not have it: it blocks UPDATE and DELETE on tables without a key.
func IsUpgradePublication(sql string) bool { return upgradePublication.MatchString(sql) }

// Result describes a script that has been loaded.
type Result struct {
	// Notes are messages about the skipped statements.
	Notes []string
	// CreateDatabase is the skipped statement that defines the loaded database; "" if there is none.
	CreateDatabase string
}

type loader struct {
	conn   *pgconn.PgConn
	script *scanner
	source string
	// cluster means that pg_dumpall wrote the script, and elsewhere that this part isn't about source.
	cluster, elsewhere bool
	// databases are those that the script has connected to.
	databases []string
	// unfinished counts pg_dump's headers that haven't had their trailer.
	unfinished int
	created    bool
	privileges privileges
	result     Result
}

// Load runs the script. Of the output of pg_dumpall, it runs the part about the database source.
// The owner's and PUBLIC's privileges are applied last. After an error, the database must be discarded.
func Load(ctx context.Context, conn *pgconn.PgConn, script io.Reader, source string) (Result, error) {
	return (&loader{source: source}).run(ctx, conn, script)
}

// LoadRows runs the data section of a dump, whose tables exist.
func LoadRows(ctx context.Context, conn *pgconn.PgConn, script io.Reader) error {
	_, err := (&loader{created: true}).run(ctx, conn, script)
	return err
}

func (l *loader) run(ctx context.Context, conn *pgconn.PgConn, script io.Reader) (Result, error) {
	conn.Frontend().SetMaxBodyLen(maxStatement)
	escapes := func() bool { return conn.ParameterStatus("standard_conforming_strings") == "off" }
	l.conn = conn
	l.script = newScanner(script, escapes)

	for {
		text, err := l.script.next()
		if !l.elsewhere {
			l.privileges.add(text)
		}

		switch {
		case err == io.EOF:
			return l.finish(ctx)
		case err != nil:
			return Result{}, err
		case strings.HasPrefix(text, "--"):
			l.comment(text)
		case strings.HasPrefix(text, `\`):
			err = l.command(text)
		case text != "":
			err = l.statement(ctx, text)
		}
		if err != nil {
			return Result{}, fmt.Errorf("line %d, %.80q: %w", l.script.start, text, err)
		}
	}
}

func (l *loader) finish(ctx context.Context) (Result, error) {
	if err := l.checkComplete(); err != nil {
		return Result{}, err
	}

	rejected, err := l.privileges.apply(ctx, l.conn)
	for _, statement := range rejected {
		l.note("Skipped %q", statement)
	}
	return l.result, err
}

func (l *loader) note(format string, args ...any) {
	if len(l.result.Notes) < maxNotes {
		l.result.Notes = append(l.result.Notes, fmt.Sprintf(format, args...))
	}
}

func (l *loader) checkComplete() error {
	switch {
	case l.unfinished > 0 || l.conn.TxStatus() != 'I':
		return errTruncated
	case l.cluster && !slices.Contains(l.databases, l.source):
		return fmt.Errorf("this output of pg_dumpall has the databases %q: choose one with --source", l.databases)
	case !l.created:
		return errors.New("the dump creates nothing: check that it is of the right database")
	}
	return nil
}

func (l *loader) comment(text string) {
	switch text {
	case "-- PostgreSQL database cluster dump":
		l.cluster = true
		l.elsewhere = true
		l.unfinished++
		l.result.Notes = append(l.result.Notes, "Skipped the roles, and all databases except "+l.source+".")
	case "-- PostgreSQL database dump":
		l.unfinished++
	case "-- PostgreSQL database dump complete", "-- PostgreSQL database cluster dump complete":
		l.elsewhere = l.cluster
		l.unfinished--
	}
}

func (l *loader) command(text string) error {
	if harmless.MatchString(text) {
		return nil
	}
	m := connect.FindStringSubmatch(text)
	if m == nil {
		return errors.New("psql's commands are not run: remove this line")
	}
	name := strings.Join(m[1:], "")
	if !slices.Contains(l.databases, name) {
		l.databases = append(l.databases, name)
	}
	if !l.cluster && len(l.databases) > 1 {
		return errors.New("the dump has several databases: dump each one with pg_dump")
	}
	l.elsewhere = l.cluster && name != l.source
	return nil
}

func (l *loader) statement(ctx context.Context, sql string) error {
	if m := createDatabase.FindStringSubmatch(sql); m != nil && (!l.cluster || m[1]+m[2] == l.source) {
		l.result.CreateDatabase = sql
	}

	switch {
	case copyFrom.MatchString(sql):
		return l.copy(ctx, sql)
	case l.elsewhere, foreign.MatchString(sql), IsUpgradePublication(sql):
		return nil
	case reported.MatchString(sql):
		l.note("Skipped line %d: %.200q", l.script.start, reported.FindString(sql))
		return nil
	case l.unfinished > 0 && !l.created && cleanup.MatchString(sql):
		return nil
	}
	l.created = l.created || create.MatchString(sql)
	err := l.conn.Exec(ctx, sql).Close()
	state := pgsession.SQLState(err)
	newerSetting := state == undefinedObject && strings.HasPrefix(sql, "SET ")
	haveSchema := state == duplicateSchema && strings.HasPrefix(sql, "CREATE SCHEMA ") // public, or an extension's
	if (newerSetting || haveSchema) && l.conn.TxStatus() == 'I' {
		return nil
	}
	return err
}
