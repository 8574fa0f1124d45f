package appdump

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/databases/sqlscript"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgsession"
	pb "kineshim/proto"
)

// archiveStart matches the first 8 bytes of pg_dump's custom and tar formats.
var archiveStart = regexp.MustCompile(`^(PGDMP|toc\.dat\x00)`)

// damagedByTerminal matches an archive's first entry once a terminal has turned each LF into CRLF.
var damagedByTerminal = regexp.MustCompile(`SET client_encoding = '\w+';\r\n`)

// Import is Restore for a dump from another server, in any format that is one file. Every error is
// fatal, and the database keeps its locale. It returns notes for the operator.
func (d Databases) Import(
	ctx context.Context, r *pb.ImportDatabaseRequest, dump io.Reader,
) (notes []string, err error) {
	done := d.ReportLoad()
	defer done()

	ctx, finish := d.watchSpace(ctx)
	defer finish(&err)
	if err := d.mayImport(ctx, r); err != nil {
		return nil, err
	}
	script, stop, err := d.asScript(ctx, dump)
	if err != nil {
		return nil, err
	}
	defer stop()
	a, script, err := d.prepare(r.Name, script)
	if err != nil {
		return nil, err
	}
	if a.Locale, err = d.Postgres.ExistingLocale(ctx, r.Name); err != nil {
		return nil, err
	}

	err = d.Postgres.ReplaceDatabase(ctx, a, nil, d.Disconnect, func(conninfo string) error {
		loaded, err := loadScript(ctx, conninfo, a.User, d.paced(ctx, script), r.Source)
		if err != nil {
			return fmt.Errorf("nothing was changed: %w", explainRefusal(err, r.Name))
		}

		if err := d.analyze(ctx, conninfo, a.User); err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}

		notes = loaded.Notes
		if note := sortOrderNote(loaded.CreateDatabase, a); note != "" {
			notes = append(notes, note)
		}
		return d.mayImport(ctx, r) // the application may have started meanwhile
	})
	return notes, err
}

func (d Databases) mayImport(ctx context.Context, r *pb.ImportDatabaseRequest) error {
	switch _, hasContent, err := d.Inspect(ctx, r.Name); {
	case err != nil:
		return err
	case !d.IsPrimary():
		return errors.New("nothing was changed, because the primary has changed: run this again")
	case d.Upgrading != nil && d.Upgrading():
		return errors.New("nothing was changed: finish or cancel the PostgreSQL upgrade first")
	case hasContent && !r.Replace:
		return fmt.Errorf("nothing was changed, because %s isn't empty: to delete ALL its data, add --replace", r.Name)
	}
	return nil
}

// connectToLoad opens a session that doesn't wait for the standby, because the exchange of the databases
// does that for all commits.
func connectToLoad(ctx context.Context, conninfo, user string) (*pgconn.PgConn, error) {
	return pgconn.Connect(ctx, conninfo+" role="+user+" synchronous_commit=off statement_timeout=0")
}

func loadScript(ctx context.Context, conninfo, user string, script io.Reader, source string) (sqlscript.Result, error) {
	conn, err := connectToLoad(ctx, conninfo, user)
	if err != nil {
		return sqlscript.Result{}, err
	}
	defer pgsession.CloseSession(conn)

	return sqlscript.Load(ctx, conn, script, source)
}

// asScript converts an archive to SQL. The script ends with io.EOF only if the whole dump was read.
func (d Databases) asScript(ctx context.Context, dump io.Reader) (script io.Reader, stop func(), _ error) {
	in := bufio.NewReaderSize(dump, headerBytes)
	start, err := in.Peek(headerBytes)
	if err != nil && err != io.EOF {
		return nil, nil, err
	}
	if !archiveStart.Match(start) {
		return in, func() {}, nil
	}
	if damagedByTerminal.Match(start) {
		return nil, nil, errors.New("nothing was changed, because a terminal has altered the archive's line endings: " +
			"dump again without -t in docker exec or kubectl exec")
	}

	output, out, err := scriptPipe()
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	// With --create, the script names the database's locale and settings.
	exited := d.start(ctx, out, pgexec.Program{
		Name: "pg_restore", In: in, Out: out, LowPriority: true, Args: []string{"--create", "--file=-"},
	})
	wait := sync.OnceValue(func() error {
		if err := <-exited; err != nil {
			return fmt.Errorf("%w. If a newer pg_dump wrote the archive, dump with --format=plain", err)
		}
		return nil
	})
	return io.MultiReader(output, endOfScript(wait, in)), func() {
		cancel()
		output.Close()
		_ = wait() // it was killed, or the script has ended with the result
	}, nil
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
