package opener

import (
	"bytes"
	"errors"
	"io"
	"regexp"

	"kineshim/internal/cli/textinput"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/etcddb"
	"kineshim/kineshim/snapshot/sqlitewal"
	"kineshim/kineshim/snapshot/unpack"
)

// Kind is a source's format.
type Kind int

// The kinds of sources.
const (
	unknown Kind = iota
	// SQLite is k3s's state.db.
	SQLite
	// Etcd is etcd's database, or a snapshot in its format.
	Etcd
	// Snapshot is a snapshot in kineshim's own format.
	Snapshot
	// Server is a database or an etcd that k3s's configuration names.
	Server
)

func headOf(f io.ReaderAt) ([]byte, error) {
	head := make([]byte, unpack.HeadBytes)
	n, err := f.ReadAt(head, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return head[:n], err
}

func kindOfFile(f io.ReaderAt) (Kind, error) {
	head, err := headOf(f)
	return kindOf(head), err
}

func kindOf(head []byte) Kind {
	if bytes.HasPrefix(head, []byte("SQLite format 3\x00")) {
		return SQLite
	}
	if etcd, _ := etcddb.Recognizes(bytes.NewReader(head)); etcd { // memory can't fail
		return Etcd
	}
	// The snapshot's reader also explains one that a transfer in text mode has corrupted.
	_, err := snapshot.NewReader(bytes.NewReader(head))
	if len(head) > 0 && !errors.Is(err, snapshot.ErrForeign) || bytes.HasPrefix(head, []byte("\x89kineshim")) {
		return Snapshot
	}
	return unknown
}

var (
	errDump = errors.New("it is a PostgreSQL dump: load it into a PostgreSQL server with pg_restore, " +
		"and then run shimctl import postgres://USER@HOST/DATABASE")
	errSQL = errors.New("it is SQL text: load it with psql, mysql or sqlite3, whichever wrote it, " +
		"and then run shimctl import with that database's address or file")
	errPostgresDirectory = errors.New("it is a PostgreSQL data directory: start a PostgreSQL server on a copy of it, " +
		"and then run shimctl import postgres://USER@HOST/DATABASE")

	sqlText = regexp.MustCompile(`(?i)^\s*(--\s|/\*M?!|PRAGMA |BEGIN[ ;]|CREATE |DROP |INSERT |SET )`)
)

// whyNoSource explains what a file of an unknown kind is, and what to do with it.
func whyNoSource(head []byte) error {
	starts := func(magic string) bool { return bytes.HasPrefix(head, []byte(magic)) }
	switch {
	case len(head) == 0:
		return errors.New("it is empty: copy it again; " +
			"copy k3s's state.db together with state.db-wal, after k3s was stopped")
	case starts("PGDMP"):
		return errDump
	case sqlText.Match(textinput.Lenient(head)):
		return errSQL
	case sqlitewal.IsLog(head):
		return errors.New("it is the write-ahead log of a SQLite database: " +
			"specify the database next to it, such as state.db")
	case starts("\x04\x22\x4d\x18"), starts("7z\xbc\xaf"), starts("Rar!"), starts("LZIP"), starts("\x89LZO"):
		return errors.New("it isn't packed with gzip, bzip2, xz, zstd, zip or tar: unpack it first")
	case starts("age-encryption"), starts("-----BEGIN AGE"), starts("-----BEGIN PGP"), starts("Salted__"):
		return errors.New("it is encrypted: decrypt it into a pipe, and pass - as the source")
	}
	return errors.New("it is not a kineshim or etcd snapshot, " +
		"a k3s database (state.db), or an etcd database")
}
