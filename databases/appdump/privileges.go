package appdump

import (
	"bytes"
	"context"
	"errors"
	"regexp"

	"kineshim/databases/sqlscript"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/statedir"
)

// privilegeEntry matches the ID and the type in a line of pg_restore --list.
var privilegeEntry = regexp.MustCompile(`(?m)^\d+; \d+ \d+ (DEFAULT )?ACL `)

// restorePrivileges applies the owner's and PUBLIC's privileges from a dump's table of contents, and
// returns the statements that fail. pg_restore can't do that itself: the dump may name roles that
// don't exist here, or another owner.
func (d Databases) restorePrivileges(ctx context.Context, conninfo, user string, contents []byte) ([]string, error) {
	script, err := d.privilegeScript(ctx, contents)
	if err != nil || len(script) == 0 {
		return nil, err
	}

	conn, err := connectToLoad(ctx, conninfo+" client_encoding=UTF8", user)
	if err != nil {
		return nil, err
	}
	defer pgsession.CloseSession(conn)

	return sqlscript.LoadPrivileges(ctx, conn, bytes.NewReader(script))
}

// privilegeScript returns the SQL of a dump's privileges, or nothing if it has none.
func (d Databases) privilegeScript(ctx context.Context, contents []byte) ([]byte, error) {
	read := func(args ...string) ([]byte, error) {
		var out bytes.Buffer
		err := d.Postgres.Run(ctx, pgexec.Program{
			Name: "pg_restore", In: bytes.NewReader(contents), Out: &out, LowPriority: true, Args: args,
		})
		return out.Bytes(), err
	}

	listing, err := read("--list")
	entries := privilegeEntry.FindAll(listing, -1)
	if err != nil || len(entries) == 0 {
		return nil, err
	}

	// The lock on the staging database also guards this file.
	list := d.Postgres.Dir.Path("staging.list")
	if err := d.Postgres.Dir.WriteFile(list, bytes.Join(entries, []byte("\n"))); err != nil {
		return nil, err
	}
	// With --create, the script names the database's owner.
	script, err := read("--create", "--use-list="+list, "--file=-")
	return script, errors.Join(err, statedir.RemoveDurably(list))
}
