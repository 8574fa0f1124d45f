package guard

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/volumes"
)

// movedFile has the time at which a move took all files of a directory that is now set aside. It is a
// stored format. Without it, the directory may have lost writes.
func movedFile(h volumes.Host, aside string) string {
	return filepath.Join(h.StateDir, "moved", fmt.Sprintf("%x", sha256.Sum256([]byte(aside))))
}

// MarkIfMoved follows SetAside. It records if the claim's entry comes from a move of that directory.
func MarkIfMoved(h volumes.Host, replaced volumes.Source, e volumes.Entry) error {
	movedAway := e.Origin.Operation == volumes.Move && e.Origin.From == h.Server && e.Source.Server != h.Server
	if !movedAway || replaced.Directory == "" {
		return nil
	}

	local, err := h.Local()
	if err != nil || !replaced.Is(local[e.UID].Source) {
		return err
	}
	aside := LastAside(h, replaced.Path)
	if aside == "" {
		return nil
	}
	if found, err := Inspect(h, aside); err != nil || !found.Is(replaced) {
		return err
	}

	path := movedFile(h, aside)
	if err := fsutil.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return fsutil.WriteDurably(path, []byte(e.Origin.At.UTC().Format(time.RFC3339)), 0o600)
}

// movedAt returns the zero time unless MarkIfMoved has left a readable record.
func movedAt(h volumes.Host, aside string) time.Time {
	text, _ := os.ReadFile(movedFile(h, aside))
	at, _ := time.Parse(time.RFC3339, string(text))
	return at
}

// reviewMoved reports whether the claim's files still descend from a moved directory. After a release,
// or a restore to before the move, it deletes the record, because the next move would hide that.
func reviewMoved(h volumes.Host, aside string, origin volumes.Origin) (bool, error) {
	at := movedAt(h, aside)
	if at.IsZero() {
		return false, nil
	}
	if origin.Operation == volumes.Move || !origin.BackupTime.Before(at) {
		return true, nil
	}
	return false, os.RemoveAll(movedFile(h, aside))
}
