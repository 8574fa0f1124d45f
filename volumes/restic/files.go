package restic

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path"
	"regexp"
	"slices"

	"kineshim/backup/store"
)

// The kinds of files in a repository. All but config are folders, and all but claims are restic's.
const (
	config    = "config"
	keys      = "keys"
	locks     = "locks"
	snapshots = "snapshots"
	index     = "index"
	data      = "data"
	claims    = "creating"
)

var fileID = regexp.MustCompile(`^[0-9a-f]{64}$`)

// file is one of a repository. The ID of config is empty.
type file struct {
	kind, id string
	content  []byte
}

// entry is an element of a listing, as the REST protocol has it.
type entry struct {
	ID   string `json:"name"`
	Size int64  `json:"size"`

	archived bool
}

// name returns the place in restic's default layout. It isn't cleaned, so that the store rejects "..".
func (r *Repository) name(kind, id string) string {
	if kind == data && id != "" {
		kind += "/" + id[:2]
	}
	return store.Volumes + "/" + r.options.Cluster + "/" + path.Join(kind, id)
}

func (r *Repository) put(ctx context.Context, f file) error {
	return r.store.Put(ctx, r.name(f.kind, f.id), bytes.NewReader(f.content), int64(len(f.content)))
}

func (r *Repository) get(ctx context.Context, kind, id string) ([]byte, error) {
	body, err := r.store.Get(ctx, r.name(kind, id))
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(io.LimitReader(body, maxFileBytes))
}

func (r *Repository) remove(ctx context.Context, kind, id string) error {
	return r.store.Delete(ctx, r.name(kind, id))
}

// list ignores what others have put there, such as a NAS's thumbnails.
func (r *Repository) list(ctx context.Context, kind string) ([]entry, error) {
	objects, err := r.store.ListFolder(ctx, r.name(kind, ""))
	entries := []entry{}
	for _, o := range objects {
		base := path.Base(o.Name)
		if kind == data && o.IsFolder() && hexID.MatchString(base) {
			below, err := r.list(ctx, data+"/"+base)
			if err != nil {
				return nil, err
			}
			entries = append(entries, below...)
		} else if fileID.MatchString(base) {
			entries = append(entries, entry{ID: base, Size: o.Size, archived: o.Archived})
		}
	}
	return entries, err
}

// requireUnarchived returns an error if a listing has archived files. A backup reuses their data without
// reading it, so even the newest one may need them.
func (r *Repository) requireUnarchived(ctx context.Context, kind string, entries []entry) error {
	i := slices.IndexFunc(entries, func(e entry) bool { return e.archived })
	if i < 0 {
		return nil
	}
	_, err := r.store.GetRange(ctx, r.name(kind, entries[i].ID), 0, 1)
	if absent(err) { // restic reports that, if it matters
		return nil
	}
	return err
}

// absent reports whether an error proves that a file doesn't exist. An unmounted share proves nothing.
func absent(err error) bool {
	return errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrNoMarker)
}
