package pgupgrade

import (
	"errors"
	"strings"
	"testing"

	"kineshim/internal/disk"
	"kineshim/internal/fsutil"
	"kineshim/postgres"
)

func TestCheckSpace_KeepsReserve(t *testing.T) {
	const gb = 1 << 30
	for name, c := range map[string]struct {
		size, free int64
		want       error
	}{
		"plenty":                          {5 * gb, 20 * gb, nil},
		"none for the WAL":                {5 * gb, 5 * gb, ErrNoRoom},
		"the disk would be nearly full":   {5 * gb, 7 * gb, ErrNoRoom},
		"just enough":                     {5 * gb, 8 * gb, nil},
		"small databases take little WAL": {10 << 20, 2 * gb, nil},
	} {
		d := disk.Of(fsutil.Usage{Total: 100 * gb, Free: c.free})
		if err := checkSpace(uint64(c.size), d); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// After the cutover, no node could serve the new database.
func TestCheck_RefusesMountPoint(t *testing.T) {
	u := Successor{cfg: Config{Node: postgres.Config{DataDir: "/proc"}}} // always a mount point
	if _, err := u.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "mount point") {
		t.Error(err)
	}
}
