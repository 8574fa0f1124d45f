package appdump

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"kineshim/databases/sqlscript"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgsession"
)

// loadRows loads a custom dump's data section, and reads the dump to its end. Unlike pg_restore, sqlscript
// writes a new table's pages only once.
func (d Databases) loadRows(ctx context.Context, conninfo, user string, dump io.Reader) error {
	conn, err := connectToLoad(ctx, conninfo, user)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)

	output, out, err := scriptPipe()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	converted := make(chan error, 1)
	go func() {
		defer out.Close()
		converted <- d.feed(ctx, dump, pgexec.Program{Name: "pg_restore", Out: out, LowPriority: true, Args: []string{
			"--format=custom", "--section=data", "--no-owner", "--no-privileges", "--file=-",
		}})
	}()
	wait := sync.OnceValue(func() error { return <-converted })
	defer func() {
		cancel()
		output.Close()
		_ = wait() // it was killed, or the script has ended with the result
	}()

	return sqlscript.LoadRows(ctx, conn, io.MultiReader(output, endOfScript(wait, dump)))
}

// endOfScript follows pg_restore's output. It returns io.EOF only if that program has succeeded, and the
// rest of its input can be read: a backup's reader may report a failed authentication only at its end.
func endOfScript(wait func() error, input io.Reader) io.Reader {
	return readerFunc(func([]byte) (int, error) {
		if err := wait(); err != nil {
			return 0, err
		}
		if _, err := io.Copy(io.Discard, input); err != nil {
			return 0, fmt.Errorf("read the dump: %w", err)
		}
		return 0, io.EOF
	})
}

// scriptPipeBytes is the most that Linux allows without privileges, by default.
const scriptPipeBytes = 1 << 20

// scriptPipe lets pg_restore work ahead, while the load waits for PostgreSQL or for the standby.
func scriptPipe() (output, out *os.File, err error) {
	if output, out, err = os.Pipe(); err == nil {
		_, _ = unix.FcntlInt(out.Fd(), unix.F_SETPIPE_SZ, scriptPipeBytes) // a smaller one is only slower
	}
	return output, out, err
}
