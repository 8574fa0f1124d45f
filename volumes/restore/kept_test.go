package restore

import (
	"context"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/testkit/testenv"
	"kineshim/volumes"
	"kineshim/volumes/kept"
)

func TestExtractor_DeletesKeptCopiesOnlyIfThatHelps(t *testing.T) {
	testenv.RootWith(t, testenv.SysAdmin)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	disk := t.TempDir()
	must(unix.Mount("tmpfs", disk, "tmpfs", 0, "size=10m"))
	defer func() { must(unix.Unmount(disk, unix.MNT_DETACH)) }()

	x := Extractor{Kept: kept.In(disk), Out: t.Output()}
	x.Extract = func(_ context.Context, b volumes.Backup, path string) error {
		return os.WriteFile(path, make([]byte, b.Bytes), 0o600)
	}
	must(os.MkdirAll(x.Kept.Dir("claim"), 0o700))
	must(os.WriteFile(x.Kept.Dir("claim")+"/1", make([]byte, 5<<20), 0o600))

	for _, c := range []struct {
		bytes         int64
		fits, deletes bool
	}{{bytes: 1 << 20, fits: true}, {bytes: 9 << 20}, {bytes: 6 << 20, fits: true, deletes: true}} {
		err := x.ExtractTo(t.Context(), volumes.Backup{ID: "1", Bytes: c.bytes}, fmt.Sprint(disk, "/", c.bytes))
		if (err == nil) != c.fits || x.Kept.IsEmpty() != c.deletes {
			t.Errorf("ExtractTo() = %v, deleted: %v; want %+v", err, x.Kept.IsEmpty(), c)
		}
	}
}
