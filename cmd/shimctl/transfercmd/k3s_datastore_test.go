package transfercmd

import (
	"database/sql"
	"errors"
	"io"
	"strings"
	"testing"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/kineshim/snapshot/transfer"
)

// SQLite deletes its WAL when k3s closes it. Only a copy can have lost that file.
func TestMoveDatastore_ExpectsNoWALAfterK3sHasStopped(t *testing.T) {
	path := stateDB(t, systemNamespace)
	db, err := sql.Open("sqlite", path)
	if err != nil {
		t.Fatal(err)
	}
	_, err = db.Exec("PRAGMA journal_mode = WAL")
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	shimctl.Invoke(t, nil, "", "import", "--dry-run", path).Expect(t, exitcode.OK, "without its -wal file")

	d := &moveDatastore{app: command.NewApp(strings.NewReader(""), io.Discard, io.Discard)}
	err = d.withCopy(t.Context(), path, func(src *transfer.Source, _ *transfer.Copy) error {
		if warnings := src.Warnings(); len(warnings) > 0 {
			t.Errorf("got %q; want no warning", warnings)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
