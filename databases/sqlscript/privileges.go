package sqlscript

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

const (
	identifier = `(?:"(?:[^"]|"")+"|[^\s"]+)`
	// maintainSince is the first version of PostgreSQL that has the privilege MAINTAIN.
	maintainSince = 17
)

var (
	// entryHeader is the comment that precedes each entry of a dump.
	entryHeader = regexp.MustCompile(`^-- Name: (.*); Type: ([A-Z ]+); Schema: .*; Owner: (.*?)(?:; Tablespace:.*)?$`)
	// privilegeStatement captures the role of default privileges, the part up to the grantee, and the grantee.
	privilegeStatement = regexp.MustCompile(`(?s)^(?:ALTER DEFAULT PRIVILEGES FOR ROLE (` + identifier + `) )?` +
		`((?:IN SCHEMA ` + identifier + ` )?(?:GRANT|REVOKE) .+ ON .+ (?:TO|FROM) )(` + identifier + `)` +
		`( WITH GRANT OPTION)?$`)
	maintainPrivilege = regexp.MustCompile(`(GRANT [A-Z,]*?)(?:,MAINTAIN|MAINTAIN,)`)
)

// privileges collects those of a dump's privileges that need no other role: PUBLIC's, and the
// owner's, which become those of the session's role.
type privileges struct {
	// name, kind and owner describe the current entry.
	name, kind, owner string
	databaseOwner     string

	onObjects, onSchemas []string
}

// add takes the next comment or statement of a dump.
func (p *privileges) add(text string) {
	if m := entryHeader.FindStringSubmatch(text); m != nil {
		p.name, p.kind, p.owner = m[1], m[2], m[3]
		if p.kind == "DATABASE" {
			p.databaseOwner = p.owner
		}
		return
	}

	// kineshim itself sets the privileges on the database, and on its superuser's objects.
	isPrivilegeEntry := p.kind == "ACL" || p.kind == "DEFAULT ACL"
	if !isPrivilegeEntry || p.owner == postgres.Superuser || strings.HasPrefix(p.name, "DATABASE ") {
		return
	}

	sql := p.translate(text)
	switch {
	case sql == "":
	case strings.HasPrefix(p.name, "SCHEMA "):
		p.onSchemas = append(p.onSchemas, sql)
	default:
		p.onObjects = append(p.onObjects, sql)
	}
}

// translate returns a statement without the dump's role names; "" if it is about another role.
func (p *privileges) translate(sql string) string {
	m := privilegeStatement.FindStringSubmatch(sql)
	if m == nil {
		return ""
	}
	defaultsOf, action, grantee, option := m[1], m[2], m[3], m[4]

	owner := p.owner
	if owner == "pg_database_owner" {
		owner = p.databaseOwner
	}
	switch grantee {
	case "PUBLIC", "pg_database_owner", `"pg_database_owner"`:
	case owner, pgx.Identifier{owner}.Sanitize():
		grantee = "CURRENT_USER"
	default:
		return ""
	}

	if defaultsOf != "" {
		action = "ALTER DEFAULT PRIVILEGES " + action
	}
	return action + grantee + option
}

// apply returns the statements that PostgreSQL has rejected, with the reasons. It must run after the
// load, which may need what the owner has given up. For the same reason, the schemas come last.
func (p *privileges) apply(ctx context.Context, conn *pgconn.PgConn) (rejected []string, _ error) {
	for _, sql := range slices.Concat(p.onObjects, p.onSchemas) {
		if pgsession.Major(conn) < maintainSince {
			sql = maintainPrivilege.ReplaceAllString(sql, "$1")
		}

		err := conn.Exec(ctx, sql).Close()
		if err == nil {
			continue
		}
		refusal, isRefusal := errors.AsType[*pgconn.PgError](err)
		if !isRefusal || !isAboutTheStatement(refusal.Code) {
			return nil, fmt.Errorf("set the privileges: %w", err)
		}
		rejected = append(rejected, fmt.Sprintf("%.200s (%s)", sql, refusal.Message))
	}
	return rejected, nil
}

// isAboutTheStatement reports whether a SQLSTATE means an invalid grant, an unknown schema, or another
// wrong name or missing privilege. Other errors come from the server's state.
func isAboutTheStatement(state string) bool {
	return slices.Contains([]string{"0L", "3F", "42"}, state[:2])
}

// LoadPrivileges applies the owner's and PUBLIC's privileges in a script from pg_restore, and runs
// nothing else. It returns the statements that PostgreSQL has rejected.
func LoadPrivileges(ctx context.Context, conn *pgconn.PgConn, script io.Reader) (rejected []string, _ error) {
	var p privileges
	in := newScanner(script, func() bool { return false })
	for {
		text, err := in.next()
		if err == io.EOF {
			return p.apply(ctx, conn)
		}
		if err != nil {
			return nil, fmt.Errorf("read the privileges: %w", err)
		}
		p.add(text)
	}
}
