package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"google.golang.org/grpc"

	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/etcdlive"
	"kineshim/kineshim/snapshot/kinedb"
)

// WriteSQLite reads all keys through the etcd API, which the control socket also serves, and writes
// them to the file. It returns what it read, and reports its progress in keys.
func WriteSQLite(ctx context.Context, conn grpc.ClientConnInterface, f *os.File,
	progress func(done, of int64)) (*snapshot.Content, error) {
	c, err := etcdlive.Read(ctx, conn)
	if err != nil {
		return nil, err
	}
	if c.Header.Keys == 0 {
		return nil, errors.New("the cluster holds no keys")
	}

	var written int64
	observeRows(c, func(snapshot.Row) {
		written++
		progress(written, c.Header.Keys)
	})

	// SQLite opens files by name, and in a directory that other users control, the name could be
	// redirected. So SQLite writes to a private directory.
	dir, err := os.MkdirTemp(TempDir(), "shimctl-export-*")
	if err != nil {
		return nil, explainNoCopy(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "state.db")
	if err := kinedb.WriteSQLite(ctx, path, c); err != nil {
		return nil, ExplainFullDisk(err)
	}
	if written != c.Header.Keys {
		return nil, fmt.Errorf("received %d keys instead of %d: check shimctl status and try again",
			written, c.Header.Keys)
	}
	from, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer from.Close() // read-only
	if _, err := io.Copy(f, from); err != nil {
		return nil, err
	}
	return c, f.Sync()
}
