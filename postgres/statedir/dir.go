// Package statedir manages the files that kineshim keeps for PostgreSQL: their paths and owner,
// durable writes, the marker files, and the locks that give one process and one operation at a time
// the data directory.
package statedir

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/postgres"
	"kineshim/postgres/osuser"
)

// Dir is the files and directories of one PostgreSQL. It is safe for concurrent use.
type Dir struct {
	cfg *postgres.Config
	log *slog.Logger

	// User owns the files and runs PostgreSQL's programs.
	User osuser.User
	// Space is fsutil.SpaceOf, except in tests.
	Space func(dir string) (fsutil.Usage, error)

	// operation is the operation lock; see Acquire. It is a channel, which holds one token while
	// locked, so that waiting for it can be canceled.
	operation chan struct{}

	// lock guards lockFile, which is open while the data directory is claimed.
	lock     sync.Mutex
	lockFile *os.File
}

// New returns the directories that cfg names. It creates nothing.
func New(cfg *postgres.Config, usr osuser.User) *Dir {
	return &Dir{cfg: cfg, log: cfg.Log, User: usr, Space: fsutil.SpaceOf, operation: make(chan struct{}, 1)}
}

// Path returns the path of a file in the state directory.
func (d *Dir) Path(name string) string {
	return filepath.Join(d.cfg.StateDir, "postgres", name)
}

// SocketPath is the path of PostgreSQL's unix socket.
func (d *Dir) SocketPath() string {
	return filepath.Join(d.cfg.SocketDir, fmt.Sprintf(".s.PGSQL.%d", d.cfg.Port))
}

// WALDir is where PostgreSQL keeps its WAL.
func (d *Dir) WALDir() string { return filepath.Join(d.cfg.DataDir, "pg_wal") }

const (
	NewSuffix = ".new"
	OldSuffix = ".old"
	// PreviousSuffix names the data directory that a clone has replaced, until the copy is verified.
	PreviousSuffix = ".previous"
	// KeptSuffix and a time name a data directory that only an operator may delete.
	KeptSuffix = ".kept-"
)

// Acquire takes the operation lock, which serializes all changes to the process and the data
// directory. It fails if ctx is done first.
func (d *Dir) Acquire(ctx context.Context) (release func(), err error) {
	select {
	case d.operation <- struct{}{}:
		return sync.OnceFunc(func() { <-d.operation }), nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for another operation on the data directory: %w", ctx.Err())
	}
}

// Prepare creates the directories that PostgreSQL needs besides its data directory, with their
// owner and mode, and claims them for this process.
func (d *Dir) Prepare() error {
	if err := fsutil.MkdirAll(filepath.Dir(d.cfg.DataDir), 0o755); err != nil {
		return err
	}
	if err := fsutil.MkdirAll(d.cfg.StateDir, 0o755); err != nil {
		return err
	}
	if err := d.CreatePrivateDir(d.Path("")); err != nil {
		return err
	}
	if err := d.CreateSocketDir(d.cfg.SocketDir); err != nil {
		return err
	}
	for _, dir := range []string{filepath.Dir(d.cfg.DataDir), d.Path(""), d.cfg.SocketDir} {
		if err := d.User.CheckTraversable(dir); err != nil {
			return err
		}
	}
	return d.Claim()
}

// CreatePrivateDir creates a directory that only PostgreSQL's user and root can enter.
func (d *Dir) CreatePrivateDir(dir string) error {
	if err := fsutil.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return fsutil.Chown(dir, 0o700, d.User.UID, d.User.GID)
}

// CreateSocketDir is CreatePrivateDir, but doesn't modify a shared directory such as /tmp or /run.
// The socket's own mode keeps other users out.
func (d *Dir) CreateSocketDir(dir string) error {
	fi, err := os.Stat(dir)
	if err != nil || Under(dir, d.cfg.StateDir) {
		return d.CreatePrivateDir(dir)
	}
	used, err := Exists(dir)
	if err != nil {
		return err
	}
	others := used && int(fi.Sys().(*syscall.Stat_t).Uid) != d.User.UID
	if !others && fi.Mode()&(fs.ModeSticky|0o022) == 0 {
		return d.CreatePrivateDir(dir)
	}
	if !d.User.HasAccess(fi, 0o3) {
		return fmt.Errorf("%w: os user %s cannot create a socket in %s: set postgres.socket_dir to a dedicated directory",
			fs.ErrPermission, d.User.Name, dir)
	}
	return nil
}

// Claim claims the data directory for this Dir until Unclaim or process exit. Two kineshims with
// one configuration would otherwise kill each other's PostgreSQL. It returns ErrInUse if the
// directory is already claimed.
//
// When a Dir releases its claim, a child process forked at that moment holds the lock until it
// calls exec, so Claim retries briefly.
func (d *Dir) Claim() error {
	d.lock.Lock()
	defer d.lock.Unlock()
	if d.lockFile != nil {
		return nil
	}
	f, err := fsutil.OpenLock(d.Path("lock"))
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeoutCause(context.Background(), claimTimeout, postgres.ErrInUse)
	defer cancel()
	if err := fsutil.Lock(ctx, f); err != nil {
		f.Close()
		return fmt.Errorf("%s: %w", d.Path("lock"), err)
	}
	d.lockFile = f
	return nil
}

const claimTimeout = 200 * time.Millisecond

// Unclaim lets another process or Dir claim the data directory.
func (d *Dir) Unclaim() error {
	d.lock.Lock()
	defer d.lock.Unlock()
	if d.lockFile == nil {
		return nil
	}
	err := d.lockFile.Close()
	d.lockFile = nil
	return err
}

// ToolPassfile is used by pg_basebackup and pg_rewind.
func (d *Dir) ToolPassfile() string { return d.Path("pgpass") }
