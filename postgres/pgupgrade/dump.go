package pgupgrade

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres/admin"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgserver"
)

// tools are PostgreSQL's own programs, which read from one server and write to the other. They are
// from the newer version, because pg_dump can't read a server that is newer than itself.
type tools struct {
	server    *pgserver.Server
	dir       string
	here, src string // connection strings without a database
	major     int    // the copy's version
	// back: the primary has the newer version, so this is a downgrade.
	back bool
}

// longConnectTimeout overrides the short connect_timeout used for replication: a busy machine may
// take longer to open a session, and then the whole copy would restart.
const longConnectTimeout = " connect_timeout=60"

func (u *Successor) tools(ctx context.Context, source identity) (*tools, error) {
	major, err := u.server.MajorVersion(ctx)
	if err != nil {
		return nil, err
	}
	t := &tools{server: u.server, dir: u.cfg.BinDir, major: major, back: source.Major > major}
	if t.back {
		if t.dir = u.cfg.SourceBinDir; t.dir == "" {
			return nil, fmt.Errorf(
				"going back from PostgreSQL %d to %d requires pg_dump of version %d: %s here",
				source.Major, major, source.Major, pgexec.InstallCommand(source.Major))
		}
	}

	here, src, err := u.server.SuperuserConninfo(ctx, mark, 0)
	t.here, t.src = here, src+admin.SessionOptions(sessionSettings(source.Major))
	return t, err
}

// dumping returns the pg_dump command for a whole database. Unlogged tables are left out, since
// they are empty after a failover too. pg_dump must not wait for a lock, which would hold up others
// behind it.
func (t *tools) dumping(database string, more ...string) pgexec.Program {
	args := []string{
		"--dbname=" + t.src + longConnectTimeout + " dbname=" + pgconf.ConninfoQuote(database),
		"--no-unlogged-table-data", fmt.Sprintf("--lock-wait-timeout=%d", publishLockTimeout.Milliseconds()),
	}
	return pgexec.Program{Dir: t.dir, Name: "pg_dump", Args: append(args, more...)}
}

// restoring returns the command that executes a dump here and stops at the first error. A dump
// empties the search path, but PostGIS's scripts return to the session's initial one, which must
// have their schemas.
func (t *tools) restoring(conninfo, database string, extensionSchemas []string) pgexec.Program {
	settings := sessionSettings(t.major)
	for _, schema := range extensionSchemas {
		settings["search_path"] += "," + schema
	}

	return pgexec.Program{
		Dir:  t.dir,
		Name: "psql",
		Out:  io.Discard,
		Args: []string{"-X", "-q", "-v", "ON_ERROR_STOP=1", "-f", "-",
			"-d", conninfo + " dbname=" + pgconf.ConninfoQuote(database) + admin.SessionOptions(settings)},
	}
}

// output runs a program, and returns its standard output.
func (t *tools) output(ctx context.Context, p pgexec.Program) ([]byte, error) {
	var out bytes.Buffer
	p.Out = &out
	err := t.server.Run(ctx, p)
	return out.Bytes(), err
}

// execute passes the SQL that dump prints to psql.
func (t *tools) execute(ctx context.Context, dump, psql pgexec.Program, meter *meter) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, w := io.Pipe()
	var first struct {
		sync.Once
		err error
	}
	fail := func(err error) {
		if err != nil {
			first.Do(func() { first.err = err })
			cancel()
		}
	}
	ended := make(chan struct{})
	go func() { // exits with the program, which is waited for
		defer close(ended)
		dump.Out = w
		err := t.server.Run(ctx, dump)
		fail(err)
		w.CloseWithError(err) // nil ends the stream
	}()
	psql.In = meter.through(t.compatibleDump(r))
	fail(t.server.Run(ctx, psql))
	r.CloseWithError(errors.New("psql has exited"))
	<-ended
	return first.err
}

// newerSettings are settings at the head of a dump that older servers don't have.
// transaction_timeout came with version 17.
var newerSettings = []string{"SET transaction_timeout = 0;\n"}

// columnVersion is an internal note that PostgreSQL 17.12 keeps among a column's options. Its own
// pg_dump omits it. Others include it, and their servers refuse it.
var (
	columnVersion     = regexp.MustCompile(`(?m)^(ALTER .* SET \(.*?)(pg_attver=\d+, |, pg_attver=\d+)(.*\);)$`)
	onlyColumnVersion = regexp.MustCompile(`(?m)^ALTER .* SET \(pg_attver=\d+\);\n`)
)

func withoutColumnVersions(dump []byte) []byte {
	return columnVersion.ReplaceAll(onlyColumnVersion.ReplaceAll(dump, nil), []byte("$1$3"))
}

// compatibleDump removes from a dump what the server here doesn't support. All of that comes before
// the first rows.
func (t *tools) compatibleDump(dump io.Reader) io.Reader {
	lines := bufio.NewReaderSize(dump, 64<<10)
	var head bytes.Buffer
	for {
		line, err := lines.ReadString('\n')
		if !t.back || !isOneOf(line, newerSettings) {
			head.Write(withoutColumnVersions([]byte(line)))
		}
		if err != nil || strings.HasPrefix(line, "COPY ") {
			return io.MultiReader(&head, lines) // the next read returns the error again
		}
	}
}

func isOneOf(line string, all []string) bool {
	return slices.Contains(all, line)
}

// schema returns a digest of pg_dump's output for a database without its rows. snapshot may be "".
func (t *tools) schema(ctx context.Context, database, snapshot string) (string, error) {
	dump := t.dumping(database, "--create", "--schema-only")
	if snapshot != "" {
		dump.Args = append(dump.Args, "--snapshot="+snapshot)
	}
	out, err := t.output(ctx, dump)
	if err != nil {
		return "", err
	}
	return digest(out), nil
}

// restricted matches lines with a random word, which psql uses to distinguish a dump's commands
// from its data.
var restricted = regexp.MustCompile(`(?m)^\\(un)?restrict .*\n`)

func digest(dump []byte) string {
	sum := sha256.Sum256(withoutColumnVersions(restricted.ReplaceAll(dump, nil)))
	return hex.EncodeToString(sum[:])
}

// roles are the statements that create all roles with their passwords, memberships and settings.
type roles struct{ text []byte }

func (t *tools) roles(ctx context.Context) (roles, error) {
	out, err := t.output(ctx,
		pgexec.Program{Dir: t.dir, Name: "pg_dumpall", Args: []string{"--roles-only", "--dbname=" + t.src}})
	return roles{out}, err
}

// password matches a stored password.
var password = regexp.MustCompile(` PASSWORD '[^']*'`)

// digest ignores the passwords, because kineshim itself keeps setting those of applications.
func (r roles) digest() string { return digest(password.ReplaceAll(r.text, nil)) }

// apply creates the roles here, or sets the passwords, limits and settings of those that exist.
func (r roles) apply(ctx context.Context, t *tools, conn *pgconn.PgConn) error {
	var there []string
	if err := query(ctx, conn, `SELECT json_agg(format(E'CREATE ROLE %I;\n', rolname)) FROM pg_roles`,
		&there); err != nil {
		return err
	}
	var missing bytes.Buffer
	for line := range strings.Lines(string(r.text)) {
		if !isOneOf(line, there) {
			missing.WriteString(line)
		}
	}

	psql := t.restoring(t.here, "template1", nil)
	psql.In = &missing
	return t.server.Run(ctx, psql)
}
