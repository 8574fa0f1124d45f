package k3smove

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/k3s/k3sconfig"
)

const (
	// backupsDir is in server/db, which may be a file system of its own, so that a datastore can be
	// moved there by a rename.
	backupsDir  = "db/kineshim"
	journalFile = "journal.json"
	// In a backup, filesDir has copies by their absolute paths, and dbDir has the datastore.
	filesDir, dbDir = "files", "db"
)

// datastoreFiles are the names in server/db that make up k3s's own datastore.
var datastoreFiles = []string{"etcd", "state.db", "state.db-wal", "state.db-shm", "state.db.migrated"}

// sharedFiles are the names in the server directory that must match the datastore.
var sharedFiles = []string{"tls", "cred", "token", "agent-token", "node-token"}

// phase is how far a move has come.
type phase string

const (
	begun    phase = "begun"    // k3s may be stopped; no file has changed
	saved    phase = "saved"    // the backup is complete; any file may have changed
	switched phase = "switched" // k3s may run with the new datastore
	done     phase = "done"
	undoing  phase = "undoing"  // some files are restored
	restored phase = "restored" // k3s may run with the old datastore
	undone   phase = "undone"
)

// journal is the stored state of one move.
type journal struct {
	dir string

	// Command is migrate or leave.
	Command string `json:"command"`
	Phase   phase  `json:"phase"`
	// UID identifies the Kubernetes cluster. Revision is the lowest that k3s may report afterwards.
	UID      string `json:"uid"`
	Revision int64  `json:"revision,omitempty"`
	// Paths are restored by a rollback: from their copy or, if there is none, by removing them.
	Paths []string `json:"paths,omitempty"`
	// Datastore has those of datastoreFiles that existed.
	Datastore []string `json:"datastore,omitempty"`
	// WasRunning means that k3s is started after a rollback.
	WasRunning bool `json:"wasRunning,omitempty"`
	// Etcd means that the move is from or to embedded etcd. Others are the cluster's other servers.
	Etcd   bool     `json:"etcd,omitempty"`
	Others []string `json:"others,omitempty"`
	// Imports is false on a second server, which finds the data in kineshim.
	Imports bool `json:"imports,omitempty"`
	// Finished means that the move has been done, even if it was undone later.
	Finished bool `json:"finished,omitempty"`
	// StopsKineshim means that embedded etcd needs kineshim's port.
	StopsKineshim bool `json:"stopsKineshim,omitempty"`
}

// newBackupDir creates a directory whose name sorts after the earlier ones, whatever the clock says.
func newBackupDir(k k3sconfig.Server, purpose string) (string, error) {
	parent := filepath.Join(k.ServerDir, backupsDir)
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return "", err
	}
	entries, err := os.ReadDir(parent)
	if err != nil {
		return "", err
	}
	last := 0
	for _, e := range entries {
		var n int
		if _, err := fmt.Sscanf(e.Name(), "%d-", &n); err == nil {
			last = max(last, n)
		}
	}
	dir := filepath.Join(parent, fmt.Sprintf("%04d-%s-%s", last+1, purpose, time.Now().Format(time.DateOnly)))
	if err := os.Mkdir(dir, 0o700); err != nil {
		return "", err
	}
	return dir, errors.Join(fsutil.SyncDir(parent), fsutil.SyncDir(filepath.Dir(parent)))
}

// lastJournal returns that of the latest move; nil if there has been none.
func lastJournal(k k3sconfig.Server) (*journal, error) {
	parent := filepath.Join(k.ServerDir, backupsDir)
	entries, err := os.ReadDir(parent)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range slices.Backward(entries) {
		j := &journal{dir: filepath.Join(parent, e.Name())}
		path := filepath.Join(j.dir, journalFile)
		if !e.IsDir() || !exists(path) {
			continue
		}
		b, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(b, j)
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		return j, nil
	}
	return nil, nil
}

func (j *journal) interrupted() bool { return j != nil && j.Phase != done && j.Phase != undone }

// command returns the command line that continues the move.
func (j *journal) command() string {
	if j.Finished {
		return "shimctl k3s migrate --undo"
	}
	if j.Command == leaveCommand && j.Etcd {
		return "shimctl k3s leave --to etcd"
	}
	return "shimctl k3s " + j.Command
}

// Unfinished returns the command line of a move that is running or was interrupted; "" if there is
// none.
func Unfinished(k k3sconfig.Server) (string, error) {
	j, err := lastJournal(k)
	if !j.interrupted() {
		return "", err
	}
	return j.command(), nil
}

// advance records a phase durably.
func (j *journal) advance(p phase) error {
	next := *j
	next.Phase = p
	b, err := json.MarshalIndent(next, "", "  ")
	if err == nil {
		err = fsutil.WriteDurably(filepath.Join(j.dir, journalFile), append(b, '\n'), 0o600)
	}
	if err == nil {
		j.Phase = p
	}
	return err
}

// copyInto durably copies those paths that exist into a backup directory.
func copyInto(dir string, paths []string) error {
	for _, path := range paths {
		if err := copyIfExists(path, filepath.Join(dir, filesDir, path)); err != nil {
			return err
		}
	}
	return syncTree(dir)
}

// syncTree makes a file or a directory durable, with everything in it, and its name.
func syncTree(root string) error {
	return errors.Join(fsutil.SyncDir(filepath.Dir(root)),
		filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
			if err != nil || !e.IsDir() && !e.Type().IsRegular() {
				return err
			}
			return fsutil.SyncDir(path) // which works for a file too
		}))
}

// copyIfExists copies a file or a directory, with its owners, links and SELinux labels, and its
// modification times, which k3s compares with the datastore's.
func copyIfExists(from, to string) error {
	if !exists(from) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	if out, err := exec.Command("cp", "-a", "-T", "--", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s: %w: %s", from, err, strings.TrimSpace(string(out)))
	}
	return nil
}

// rename durably moves a file or a directory, if it exists.
func rename(from, to string) error {
	if !exists(from) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(fsutil.SyncDir(filepath.Dir(to)), fsutil.SyncDir(filepath.Dir(from)))
}

// backUp copies the server directory and the configuration files. The datastore stays where it is:
// nothing writes to it, and retireDatastore adds it.
func (h *Host) backUp(j *journal, configFiles []string) error {
	entries, err := os.ReadDir(h.K3s.ServerDir)
	if err != nil {
		return err
	}
	all := slices.Clone(configFiles)
	for _, e := range entries {
		if e.Name() != dbDir {
			all = append(all, filepath.Join(h.K3s.ServerDir, e.Name()))
		}
	}
	if err := copyInto(j.dir, all); err != nil {
		return err
	}
	j.Paths = slices.Clone(configFiles)
	for _, name := range sharedFiles {
		j.Paths = append(j.Paths, filepath.Join(h.K3s.ServerDir, name))
	}
	j.Datastore = slices.DeleteFunc(slices.Clone(datastoreFiles),
		func(name string) bool { return !exists(h.dbPath(name)) })
	return j.advance(saved)
}

// retireDatastore moves k3s's own datastore into the backup. k3s would prefer an etcd to any other
// datastore, and would silently go back to a state.db if its endpoint were ever removed.
func (h *Host) retireDatastore(j *journal) error {
	for _, name := range datastoreFiles {
		if err := rename(h.dbPath(name), filepath.Join(j.dir, dbDir, name)); err != nil {
			return err
		}
	}
	return nil
}

// restoreFiles puts everything back as backUp found it. What it replaces goes into a new backup. It
// can be repeated until k3s has been started.
func (h *Host) restoreFiles(j *journal) error {
	discarded, err := newBackupDir(h.K3s, "undo")
	if err == nil {
		err = copyInto(discarded, j.Paths)
	}
	if err != nil {
		return err
	}
	for _, path := range j.Paths {
		if err := restorePath(filepath.Join(j.dir, filesDir, path), path); err != nil {
			return err
		}
	}
	for _, name := range datastoreFiles {
		old := filepath.Join(j.dir, dbDir, name)
		if !exists(old) && slices.Contains(j.Datastore, name) {
			continue // it was never moved, or is back already
		}
		if err := rename(h.dbPath(name), filepath.Join(discarded, dbDir, name)); err != nil {
			return err
		}
		if err := rename(old, h.dbPath(name)); err != nil {
			return err
		}
	}
	return nil
}

// restorePath durably replaces path with its copy, or removes it if there is none.
func restorePath(copied, path string) error {
	if exists(path) {
		if err := errors.Join(os.RemoveAll(path), fsutil.SyncDir(filepath.Dir(path))); err != nil {
			return err
		}
	}
	if err := copyIfExists(copied, path); err != nil || !exists(path) {
		return err
	}
	return syncTree(path)
}

// checkBackup returns an error if the operator has deleted a part of the backup that a rollback
// needs.
func (h *Host) checkBackup(j *journal) error {
	needed := []string{filepath.Join(j.dir, filesDir, h.K3s.ServerDir, "tls")}
	for _, name := range j.Datastore {
		if !strings.Contains(name, "-") { // SQLite removes its -wal and -shm itself
			needed = append(needed, filepath.Join(j.dir, dbDir, name))
		}
	}
	for _, path := range needed {
		if !exists(path) {
			return refuse("the backup is incomplete: %s is missing. Use shimctl k3s leave instead", path)
		}
	}
	return nil
}
