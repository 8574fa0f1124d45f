package probe

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"kineshim/testkit/testenv"
)

// doctor runs as root, and the service's user can replace directories of its own.
func TestDiskProbe_DoesNotFollowPlantedSymlink(t *testing.T) {
	testenv.Root(t)
	theirs, ours := t.TempDir(), t.TempDir()
	link := filepath.Join(theirs, "data")
	const nobody = 65534
	if err := errors.Join(os.Symlink(ours, link), os.Lchown(link, nobody, nobody),
		os.Chown(theirs, nobody, nobody)); err != nil {
		t.Fatal(err)
	}
	if took, err := (LocalDisk{}).Sync(t.Context(), link); err == nil {
		t.Errorf("it wrote %d times to root's directory", len(took))
	}
}

// The real probe measures, stops when its context is canceled, and leaves no file.
func TestDiskProbe_LeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	took, err := LocalDisk{}.Sync(ctx, dir)
	if err != nil || len(took) != syncTimes {
		t.Errorf("%d writes, %v", len(took), err)
	}
	cancel()
	if took, err := (LocalDisk{}).Sync(ctx, dir); err != nil || len(took) != 0 {
		t.Errorf("after cancellation: %d writes, %v", len(took), err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
		t.Errorf("left: %v, %v", left, err)
	}
	if _, err := (LocalDisk{}).Sync(t.Context(), filepath.Join(dir, "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without a directory: %v", err)
	}
	if s, err := (LocalDisk{}).Space(dir); err != nil || s.Total == 0 {
		t.Errorf("%+v, %v", s, err)
	}
	if _, err := (LocalDisk{}).Space(filepath.Join(dir, "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("space of a missing directory: %v", err)
	}
}
