package restic

import (
	"context"
	"errors"
	"strings"
	"testing"

	"kineshim/backup/store"
)

// archivedPacks lists one pack, in a class that can't be read unless the pack has been restored.
type archivedPacks struct {
	store.Tree
	restored bool
}

func (a archivedPacks) ListFolder(_ context.Context, folder string) ([]store.Object, error) {
	return []store.Object{{Name: folder + "/" + strings.Repeat("a", 64), Size: 1, Archived: true}}, nil
}

func (a archivedPacks) GetRange(context.Context, string, int64, int) ([]byte, error) {
	if a.restored {
		return []byte{0}, nil
	}
	return nil, store.ErrArchived
}

func TestServer_ArchivedPackFailsOnlyACheck(t *testing.T) {
	for name, c := range map[string]struct {
		job      job
		restored bool
		want     error
	}{
		"check":         {job: job{needsAll: true}, want: store.ErrArchived},
		"restored pack": {job: job{needsAll: true}, restored: true},
		"other command": {},
	} {
		s := server{repository: &Repository{store: archivedPacks{restored: c.restored}}, job: c.job}
		if _, err := s.list(t.Context(), data); !errors.Is(err, c.want) {
			t.Errorf("%s: list() = %v, want %v", name, err, c.want)
		}
	}
}

// archivedData makes the packs of a real repository unreadable.
type archivedData struct{ store.Tree }

func (a archivedData) ListFolder(ctx context.Context, folder string) ([]store.Object, error) {
	objects, err := a.Tree.ListFolder(ctx, folder)
	for i, o := range objects {
		objects[i].Archived = strings.Contains(o.Name, "/"+data+"/")
	}
	return objects, err
}

func (a archivedData) GetRange(ctx context.Context, name string, offset int64, length int) ([]byte, error) {
	if strings.Contains(name, "/"+data+"/") {
		return nil, store.ErrArchived
	}
	return a.Tree.GetRange(ctx, name, offset, length)
}

func TestRepository_ArchivedDataFailsCheckAndRestoreButNotBackup(t *testing.T) {
	f := longFixture(t, t.TempDir())
	f.backup()
	f.store = archivedData{f.store}

	newest := f.backup()
	wantIs(t, f.Check(t.Context(), 1, 256), store.ErrArchived)
	wantIs(t, f.Restore(t.Context(), newest.ID, t.TempDir(), nil), store.ErrArchived)
}
