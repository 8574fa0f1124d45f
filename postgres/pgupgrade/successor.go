package pgupgrade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"

	"kineshim/internal/fsutil"
	"kineshim/postgres"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgsession"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// mark begins the names of everything created on the primary, and of the sessions there. It
	// must not be the name of a synchronous standby.
	mark = postgres.UpgradePublication
	// dirSuffix is appended to the node's data directory to get the successor's.
	dirSuffix = ".next"
	// stateName is the directory for the successor's state inside the node's.
	stateName = "upgrade"
)

// Config describes the node and the version for its successor.
type Config struct {
	// Node is the configuration of this node's own PostgreSQL. The successor has the same peer,
	// which is the primary, and the same passwords and settings. Its directories are beside the
	// node's.
	Node postgres.Config
	// Adopter is the node's own server, which will run the copy. Only Rehearse needs it.
	Adopter *pgserver.Server
	// BinDir contains the programs of the new version.
	BinDir string
	// SourceBinDir contains those of the primary's version. They are needed only if that is the
	// newer one, because pg_dump can't read a database that is newer than itself.
	SourceBinDir string
}

// Successor is the copy. Only Status may be called concurrently with other methods.
type Successor struct {
	cfg    Config
	log    *slog.Logger
	server *pgserver.Server
	dir    string // its data directory
	state  string // the state file

	acceptsBlockedUpdates bool
}

// New checks the configuration and starts nothing.
func New(c Config) (*Successor, error) {
	if c.Node.Log == nil {
		c.Node.Log = slog.New(slog.DiscardHandler)
	}
	own := c.Node
	own.Log = own.Log.With("for", "upgrade")
	own.BinDir = c.BinDir
	own.DataDir += dirSuffix
	own.AdmitAllRoles = true
	own.StateDir = filepath.Join(own.StateDir, stateName)
	if own.SocketDir != "" {
		own.SocketDir = filepath.Join(own.SocketDir, "upgrade")
	}
	own.Settings = maps.Clone(own.Settings)
	if own.Settings == nil {
		own.Settings = map[string]string{}
	}
	maps.Copy(own.Settings, ownSettings)
	allowSubscriptions(own.Settings, postgres.ReplicatedDatabases(own.Applications))
	server, err := pgserver.New(own)
	if err != nil {
		return nil, fmt.Errorf("upgrade: %w", err)
	}
	return &Successor{
		cfg: c, log: own.Log, server: server, dir: own.DataDir, state: filepath.Join(own.StateDir, "upgrade.json"),
	}, nil
}

// allowSubscriptions raises the settings that limit how many databases the successor can follow.
func allowSubscriptions(settings map[string]string, databases int) {
	raise := func(name string, to int) { settings[name] = fmt.Sprint(max(to, postgres.ParseInteger(settings[name]))) }
	raise("max_logical_replication_workers", databases+1)
	raise("max_worker_processes", databases+4) // also for the launcher and for parallel index builds
}

// ownSettings let the successor report quickly to the primary what it has flushed, since Finish
// waits for that. The others keep password verifiers, which come with the roles, out of its log.
var ownSettings = map[string]string{
	"wal_writer_delay": "10ms",

	"log_statement":               "none",
	"log_min_error_statement":     "panic",
	"log_min_duration_statement":  "-1",
	"log_min_duration_sample":     "-1",
	"log_transaction_sample_rate": "0",
}

// Dir returns the successor's data directory.
func (u *Successor) Dir() string { return u.dir }

// Forget removes the state of a copy that has been moved into place.
func (u *Successor) Forget() error { return os.RemoveAll(filepath.Dir(u.state)) }

// Exists reports whether there is any part of a copy beside a node's data directory or in its state
// directory. It runs no program, because a node calls it at each start of PostgreSQL, when clients
// may be waiting.
func Exists(dataDir, stateDir string) bool {
	for _, path := range []string{dataDir + dirSuffix, filepath.Join(stateDir, stateName)} {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			return true
		}
	}
	return false
}

// SystemID returns the system identifier of the new database on the disk; 0: it is incomplete.
func (u *Successor) SystemID(ctx context.Context) (uint64, error) {
	d, err := u.server.Inspect(ctx)
	if err != nil || !d.Complete {
		return 0, err
	}
	return d.SystemID, nil
}

// identity is the database and timeline to which a copy belongs.
type identity struct {
	SystemID uint64 `json:"systemID,string"`
	Timeline uint32 `json:"timeline"`
	Major    int    `json:"major"`
}

// progress is the state file: which copies are complete.
type progress struct {
	Source identity `json:"source"`
	// Major is the copy's major version.
	Major int `json:"major"`
	// Roles is a digest of the roles, without their passwords.
	Roles string `json:"roles"`
	// Databases are those that have been copied and are kept up to date, by name.
	Databases map[string]filled `json:"databases"`
}

type filled struct {
	// Slot is on the primary; "" for a database without tables.
	Slot string `json:"slot,omitempty"`
	// Schema is a digest of all definitions; "": the database is as initdb created it.
	Schema string `json:"schema"`
	// Revoke is the SQL that removes the privileges that were granted for the subscription.
	Revoke string `json:"revoke,omitempty"`
}

// read returns the state, or a new one if there is none.
func (u *Successor) read() (progress, error) {
	p := progress{Databases: map[string]filled{}}
	b, err := os.ReadFile(u.state)
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err != nil {
		return p, err
	}
	if err := json.Unmarshal(b, &p); err != nil {
		return p, fmt.Errorf("%s: %w", u.state, err)
	}
	return p, nil
}

func (u *Successor) write(p progress) error {
	b, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	return fsutil.WriteDurably(u.state, append(b, '\n'), 0o600)
}

// start starts the server as a primary. If there is no database yet, it creates one first.
func (u *Successor) start(ctx context.Context) error {
	if u.server.Running() {
		return nil
	}
	d, err := u.server.Inspect(ctx)
	if err != nil {
		return err
	}
	if !d.Complete {
		if err := u.server.InitDB(ctx); err != nil {
			return err
		}
	}
	if err := u.server.Start(ctx, nil); err != nil {
		return err
	}
	if _, err := u.server.Freeze(ctx); err != nil {
		return err
	}
	_, _, err = u.server.Promote(ctx, 1) // the epoch is recorded only beside this data directory
	return err
}

// Rehearse proves that the node's own server can start the copy, which is paused meanwhile. Once
// the primary has handed over, it would be too late to find out that it can't.
func (u *Successor) Rehearse(ctx context.Context) error {
	if err := errors.Join(u.checkpoint(ctx), u.server.Close(ctx)); err != nil {
		return fmt.Errorf("stop the copy: %w", err)
	}
	if err := u.cfg.Adopter.RehearseAdopt(ctx, u.dir); err != nil {
		return err
	}
	if err := u.start(ctx); err != nil {
		return fmt.Errorf("restart the copy: %w", err)
	}
	return nil
}

// checkpoint makes the next start fast.
func (u *Successor) checkpoint(ctx context.Context) error {
	return in(ctx, u.here, "postgres", func(conn *pgconn.PgConn) error {
		return pgsession.Execute(ctx, conn, `CHECKPOINT`)
	})
}

// Close stops the server. Fill can continue later.
func (u *Successor) Close(ctx context.Context) error { return u.server.Close(ctx) }

// remove stops the server and removes the database.
func (u *Successor) remove(ctx context.Context) error {
	if err := u.server.Close(ctx); err != nil {
		return err
	}
	// The state file first, and durably: without it, no copy counts as complete.
	switch err := os.Remove(u.state); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	default:
		if err := fsutil.SyncDir(filepath.Dir(u.state)); err != nil {
			return err
		}
	}
	for _, dir := range []string{u.dir, u.dir + ".new", u.dir + ".old"} {
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	return nil
}

// Remove removes the copy, but changes nothing on the primary.
func (u *Successor) Remove(ctx context.Context) error {
	if err := u.remove(ctx); err != nil {
		return fmt.Errorf("remove the copy: %w", err)
	}
	return u.Forget()
}

// Abandon removes the copy and, if the primary can be reached, what was created there. After an
// error, call it again, or Clean on the primary.
func (u *Successor) Abandon(ctx context.Context) error {
	return errors.Join(u.Remove(ctx), Clean(ctx, u.onSource))
}

// onSource and here open sessions on the two sides.
func (u *Successor) onSource(ctx context.Context, database string, settings map[string]string) (*pgconn.PgConn, error) {
	return u.server.PeerSuperuser(ctx, database, settings)
}

func (u *Successor) here(ctx context.Context, database string, settings map[string]string) (*pgconn.PgConn, error) {
	return u.server.Superuser(ctx, database, settings)
}
