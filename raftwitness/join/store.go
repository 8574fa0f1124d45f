package join

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"kineshim/internal/fsutil"
	"kineshim/internal/fsutil/checkedjson"
	"kineshim/internal/process/service"

	"golang.org/x/sys/unix"
)

const (
	bootstrapFile = "founding.json"
	lockFile      = "founding.lock"
)

// ErrNoBootstrap: no cluster is being created with tokens in this data directory.
var ErrNoBootstrap = errors.New("no cluster is being created here")

// Store keeps a Bootstrap on disk. The daemon and a command may use it concurrently.
type Store struct {
	// Dir is the data directory.
	Dir string
}

// Load reads the state.
func (b Store) Load() (*Bootstrap, error) {
	path := filepath.Join(b.Dir, bootstrapFile)
	text, err := fsutil.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", path, ErrNoBootstrap)
	}
	if err != nil {
		return nil, fmt.Errorf("read the join state: %w", err)
	}
	var f Bootstrap
	if err := checkedjson.Unmarshal(text, &f); err != nil {
		return nil, fmt.Errorf("read the join state %s: %w", path, err)
	}
	return &f, nil
}

// RemoveIfDamaged is for a node that is enrolled. It needs the state only to answer repeated joins.
func (b Store) RemoveIfDamaged() error {
	if _, err := b.Load(); err == nil || errors.Is(err, ErrNoBootstrap) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return b.Remove()
}

// Save replaces the state durably. The file belongs to the owner of the data directory, because the
// daemon may read it at any moment.
func (b Store) Save(f *Bootstrap) error {
	text, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return fmt.Errorf("save the join state: %w", err)
	}
	text = checkedjson.Seal(text)
	uid, gid, err := service.Owner(b.Dir)
	if err == nil {
		err = fsutil.WriteDurablyAs(filepath.Join(b.Dir, bootstrapFile), append(text, '\n'), 0o600, uid, gid)
	}
	if err != nil {
		return fmt.Errorf("save the join state: %w", err)
	}
	return nil
}

// Change calls change under a file lock, and saves the state if it returns true.
func (b Store) Change(change func(*Bootstrap) (save bool, err error)) (*Bootstrap, error) {
	lock, err := fsutil.OpenLock(filepath.Join(b.Dir, lockFile))
	if err != nil {
		return nil, fmt.Errorf("lock the join state: %w", err)
	}
	defer lock.Close() // releases the lock
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return nil, fmt.Errorf("lock the join state: %w", err)
	}
	f, err := b.Load()
	if err != nil {
		return nil, err
	}
	save, err := change(f)
	if err != nil || !save {
		return f, err
	}
	return f, b.Save(f)
}

// Remove deletes the state once it is no longer needed.
func (b Store) Remove() error {
	for _, name := range []string{bootstrapFile, lockFile} {
		if err := fsutil.Remove(filepath.Join(b.Dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the join state: %w", err)
		}
	}
	return nil
}
