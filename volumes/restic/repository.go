// Package restic keeps a cluster's volume backups in a restic repository at the backup destination.
//
// restic never accesses the destination. Each of its processes gets a REST server on loopback, which
// uses the same store as the other backups, with its mount check, host keys and timeouts. That server
// also enforces read-only access, and withholds a snapshot until restic has succeeded.
package restic

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"sync"
	"time"

	"kineshim/backup/destination"
	"kineshim/backup/envelope"
	"kineshim/backup/store"
)

var (
	// ErrMissing means that restic isn't installed, or is too old.
	ErrMissing = errors.New("volume backups need restic 0.14 or newer")
	// ErrLocked means that another process, perhaps on the other server, is using the repository.
	ErrLocked = errors.New("the repository is in use: try again later (a dead server's lock expires in 30 minutes)")
	// ErrIncomplete means that restic couldn't read all files.
	ErrIncomplete = errors.New("some files could not be read")

	errReadOnly = store.Permanent(errors.New("the repository is read-only"))
)

// hexID matches the ID of a cluster or a snapshot.
var hexID = regexp.MustCompile(`^[0-9a-f]+$`)

// Options describe a repository.
type Options struct {
	Destination destination.Options
	Key         *envelope.Key
	Cluster     string
	ReadOnly    bool
	// CacheDir holds restic's cache and temporary files. If it is empty, there is no cache.
	CacheDir string
	// DataDir is the daemon's. If it is set, a directory destination is accessed as its owner.
	DataDir string
	// Patient makes a transfer wait for the destination even if that is down from its start.
	Patient bool
	// Outage, if set, is called from any goroutine when a transfer starts to wait for the destination.
	Outage func(cause error)
}

// Repository is safe for concurrent use. Only Backup, Forget and Prune write or lock.
type Repository struct {
	options Options
	store   store.Tree
	version version
	// rejected has the snapshot of each directory whose last backup failed, as a *file.
	rejected sync.Map
}

// Snapshot is a complete backup.
type Snapshot struct {
	ID      string    `json:"id"`
	Time    time.Time `json:"time"`
	Host    string    `json:"hostname"`
	Tags    []string  `json:"tags"`
	Cluster string    `json:"-"`
}

// Open returns a cluster's repository, without accessing the destination.
func Open(ctx context.Context, o Options) (*Repository, error) {
	v, err := installedVersion(ctx)
	if err != nil {
		return nil, err
	}
	s, err := destination.OpenAsOwner(o.Destination, o.DataDir)
	if err != nil {
		return nil, err
	}
	return &Repository{options: o, store: s, version: v}, nil
}

// Close releases the connections, also those of the results of Of.
func (r *Repository) Close() error { return r.store.Close() }

// Of returns a cluster's repository at the same destination. Another cluster's is read-only.
func (r *Repository) Of(cluster string) *Repository {
	if cluster == r.options.Cluster {
		return r
	}
	o := r.options
	o.Cluster = cluster
	o.ReadOnly = true
	return &Repository{options: o, store: r.store, version: r.version}
}

// Clusters returns the IDs of all that have a repository at the destination, sorted.
func (r *Repository) Clusters(ctx context.Context) (ids []string, _ error) {
	entries, err := r.store.ListFolder(ctx, store.Volumes)
	for _, e := range entries {
		if id := path.Base(e.Name); e.IsFolder() && hexID.MatchString(id) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids, err
}

// Snapshots returns all snapshots; none if the repository doesn't exist yet.
func (r *Repository) Snapshots(ctx context.Context) ([]Snapshot, error) {
	stored, err := r.list(ctx, snapshots)
	if err != nil || len(stored) == 0 {
		return nil, err
	}
	out, err := r.run(ctx, job{args: []string{"snapshots", "--json"}, failFast: true})
	if err != nil {
		return nil, err
	}
	var all []Snapshot
	if err := json.Unmarshal(out, &all); err != nil {
		return nil, fmt.Errorf("parse restic's snapshots: %w", err)
	}
	for i := range all {
		all[i].Cluster = r.options.Cluster
	}
	return all, nil
}
