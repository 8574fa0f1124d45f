package capture

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/testkit/testenv"
	"kineshim/volumes/restic"
)

const (
	wearCycles    = 3
	backupsPerDay = 24 * 60 / 5
)

// loopDisk is the mount point of an ext4 file system on a device of its own.
type loopDisk string

func newLoopDisk(t *testing.T) loopDisk {
	testenv.Program(t, "mkfs.ext4")
	dir := t.TempDir()
	value(shell(t.TempDir(), `truncate -s 4G image; mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 image
		mount -o loop image "$1"; cd "$1"; mkdir volume cache`, dir))
	t.Cleanup(func() { check(unix.Unmount(dir, unix.MNT_DETACH)) })
	return loopDisk(dir)
}

func (d loopDisk) sync() { value(shell(string(d), "sync -f .")) }

// writtenBytes syncs the file system, and returns the device's count.
func (d loopDisk) writtenBytes() int {
	const sectorsWrittenField, sectorBytes = 6, 512

	d.sync()
	stat := value(shell(string(d), "cat /sys/dev/block/$(mountpoint -d .)/stat"))
	return value(strconv.Atoi(strings.Fields(stat)[sectorsWrittenField])) * sectorBytes
}

// The volume, the copies, and restic's cache and temporary files are on the disk. The destination isn't.
func TestBackupCost_VolumeWear(t *testing.T) {
	requireCost(t)
	testenv.Program(t, "sqlite3")
	r := newRig(t, 0)
	to := newDestination(t)
	disk := newLoopDisk(t)

	check(r.Dir.Close())
	r.dir = string(disk) + "/volume"
	r.Dir = value(os.Open(r.dir))
	r.WorkDir = string(disk) + "/work"
	check(os.Symlink(string(disk)+"/cache", to+"/cache"))
	repository := openRepository(to)
	defer repository.Close()

	// The index on a random key scatters the writes over the file.
	const insert = "INSERT INTO t SELECT random(), randomblob(950) FROM generate_series(1, %d); SELECT '';\n"
	sqlite := exec.Command("sqlite3", "-bail", "db")
	input := value(sqlite.StdinPipe())
	value(fmt.Fprintf(input, "PRAGMA cache_size=-50000; CREATE TABLE t(k, b); CREATE INDEX i ON t(k);"+insert, 480_000))
	wait := r.start(r.pod, sqlite)

	cycle := func(writeback bool) (writtenBytes int) {
		value(fmt.Fprintf(input, insert, 60))
		wait()

		before := disk.writtenBytes()
		result := value(Run(t.Context(), r.Source, func(ctx context.Context, view string, _ Result) error {
			if writeback { // as the kernel does after 30 s, or when memory is short
				disk.sync()
			}
			_, err := repository.Backup(ctx, restic.Source{Dir: view, Host: "node1"})
			return err
		}))
		writtenBytes = disk.writtenBytes() - before
		t.Logf("staged %d MB, wrote %.1f MB, paused %s", result.StagedBytes/1e6, float64(writtenBytes)/1e6, result.Pause)
		return writtenBytes
	}
	gigabytesPerDay := func(writeback bool) float64 {
		total := 0
		for range wearCycles {
			total += cycle(writeback)
		}
		return float64(total) / wearCycles * backupsPerDay / 1e9
	}

	cycle(false) // the first upload
	t.Logf("copies deleted after writeback: %.1f GB a day", gigabytesPerDay(true))
	t.Logf("copies deleted, no forced writeback: %.1f GB a day", gigabytesPerDay(false))

	r.keepCopies()
	cycle(true) // the first copy
	storedBytes := func() int { return value(strconv.Atoi(strings.Fields(value(shell(to, "du -sb .")))[0])) }
	before := storedBytes()
	t.Logf("copies kept: %.1f GB a day", gigabytesPerDay(true))
	t.Logf("uploaded: %d MB a backup", (storedBytes()-before)/wearCycles/1e6)
}
