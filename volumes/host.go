package volumes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/fsutil"
	"kineshim/k3s/k3sconfig"
)

// StateDir is outside the daemon's directories, so that only root can write it.
const StateDir = "/var/lib/kineshim-volumes"

// Host is this server, as root sees it. It keeps a copy of its own volumes' entries, which a restore of
// the datastore doesn't roll back.
type Host struct {
	// Server is the name of its Node.
	Server   string
	StateDir string
	// Allowed are the storage directories. The first one is where k3s creates new volumes.
	Allowed []string
	// Warnings are about the lines of AllowedFile that were skipped, or are probably mistyped.
	Warnings []error
}

// LoadHost describes the machine below root, which is "/" except in tests. It writes nothing, and k3s
// need not be installed.
func LoadHost(root string) (Host, error) {
	h := Host{StateDir: filepath.Join(root, StateDir)}
	k, err := k3sconfig.Inspect(root)
	if err != nil {
		return h, fmt.Errorf("read k3s's configuration: %w", err)
	}
	if h.Server, err = k.NodeName(); err != nil {
		return h, err
	}

	if path := k.Setting("default-local-storage-path"); path != "" {
		h.allow(filepath.Join(root, path))
	}
	// Existing volumes stay in the default directories when k3s's settings change.
	h.allow(filepath.Join(filepath.Dir(k.ServerDir), "storage"))
	h.allow(filepath.Join(root, k3sconfig.DefaultDataDir, "storage"))

	err = h.readAllowed(filepath.Join(root, AllowedFile))
	return h, err
}

// file returns the path of a claim's file in a subdirectory of the state, which it creates.
func (h Host) file(dir, uid, suffix string) (string, error) {
	dir = filepath.Join(h.StateDir, dir)
	return filepath.Join(dir, url.PathEscape(uid)+suffix), fsutil.MkdirAll(dir, 0o700)
}

// Local returns the entries that this server has recorded.
func (h Host) Local() (Catalog, error) {
	dir := filepath.Join(h.StateDir, "claims")
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	c := Catalog{}
	for _, f := range files {
		path := filepath.Join(dir, f.Name())
		if filepath.Ext(path) != ".json" {
			continue
		}
		value, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		if err := c.AddJSON(value); err != nil {
			return nil, fmt.Errorf("%s is damaged; delete it: %w", path, err)
		}
	}
	return c, nil
}

// Known merges the datastore's catalog, this server's entries, and backups from the repositories.
func (h Host) Known(ctx context.Context, kv etcdserverpb.KVClient, backups []Backup) (Catalog, error) {
	c, err := LoadCatalog(ctx, kv)
	if err != nil {
		return nil, err
	}
	local, err := h.Local()
	for _, e := range local {
		c.Add(e)
	}
	for _, b := range backups {
		c.Add(b.Entry())
	}
	return c, err
}

// Record stores an entry on this server. The caller holds the claim's lock, and then calls Publish.
func (h Host) Record(e Entry) error {
	path, err := h.file("claims", e.UID, ".json")
	if err != nil {
		return err
	}
	value, err := json.Marshal(e)
	if err != nil {
		return err
	}
	return fsutil.WriteDurably(path, value, 0o600)
}

// Forget undoes Record.
func (h Host) Forget(uid string) error {
	path, err := h.file("claims", uid, ".json")
	if err != nil {
		return err
	}
	return os.RemoveAll(path)
}

// Lock excludes other backups and restores of a claim on this server, until the file is closed. It calls
// waiting once if it has to wait.
func (h Host) Lock(ctx context.Context, uid string, waiting func()) (*os.File, error) {
	path, err := h.file("locks", uid, ".lock")
	if err != nil {
		return nil, err
	}
	f, err := fsutil.OpenLock(path)
	if err != nil {
		return nil, err
	}

	err = fsutil.TryLock(f)
	if errors.Is(err, fsutil.ErrLocked) {
		waiting()
		err = fsutil.Lock(ctx, f)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
	}
	return f, nil
}
