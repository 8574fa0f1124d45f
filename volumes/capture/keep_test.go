package capture

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"kineshim/volumes/kept"
)

func (r *rig) keepCopies() {
	r.Kept = kept.In(r.WorkDir)
	r.KeepAs = "claim"
}

// newKeepingRig doesn't depend on the machine's free space.
func newKeepingRig(t *testing.T, size string) *rig {
	r := newRig(t, 0)
	r.mountTmpfs(r.WorkDir, size)
	r.keepCopies()
	return r
}

func (r *rig) keptCopies() []string {
	return value(filepath.Glob(r.WorkDir + "/work/kept/claim/*"))
}

// damageKept leaves about a third of the kept copies intact.
func (r *rig) damageKept(random *rand.Rand) {
	paths := r.keptCopies()
	for i, path := range paths {
		info := value(os.Stat(path))
		switch random.IntN(9) {
		case 0, 1: // neither the size nor the mtime shows it
			if content := value(os.ReadFile(path)); len(content) > 0 {
				content[random.IntN(len(content))]++
				check(os.WriteFile(path, content, 0o600))
				check(os.Chtimes(path, info.ModTime(), info.ModTime()))
			}
		case 2:
			check(os.Truncate(path, random.Int64N(3*blockBytes)))
		case 3: // a power cut before the writeback
			check(os.Truncate(path, 0))
			check(os.Truncate(path, info.Size()))
		case 4: // deleted, or shared with another file
			check(os.Remove(path))
			_ = os.Link(paths[random.IntN(i+1)], path)
		case 5:
			check(os.Remove(path))
			check(os.Mkdir(path, 0o700))
		}
	}
}

func (r *rig) requireExactBackup(meanwhile string) Result {
	r.t.Helper()
	copied, result := r.backUp(meanwhile)
	if diff := cmp.Diff(describe(r.dir), describe(copied)); diff != "" {
		r.t.Fatalf("%+v:\n%s", result, diff)
	}
	return result
}

func TestRun_ReusesKeptCopyUntilFileIsGone(t *testing.T) {
	r := newKeepingRig(t, "10m")
	value(shell(r.dir, "seq 300000 >db"))
	r.requireExactBackup("")
	path := r.keptCopies()[0]
	first := value(os.Stat(path))

	value(shell(r.dir, "echo new >db; truncate -s 2M db"))
	result := r.requireExactBackup("")
	if !os.SameFile(first, value(os.Stat(path))) {
		t.Error("the kept copy was replaced")
	}
	if result.DiskBytes > blockBytes {
		t.Errorf("DiskBytes = %d, want the size without the new hole", result.DiskBytes)
	}

	check(os.Remove(r.dir + "/db"))
	r.requireExactBackup("")
	if !r.Kept.IsEmpty() {
		t.Errorf("%q outlives its file", r.keptCopies())
	}
}

func TestRun_KeptCopiesAreExpendable(t *testing.T) {
	r := newKeepingRig(t, "10m")
	value(shell(r.dir, "seq 1000 >db"))
	r.requireExactBackup("")
	r.requireExactBackup("rm " + r.keptCopies()[0])
	r.requireExactBackup("")

	// The copy can be neither written nor deleted.
	path := r.keptCopies()[0]
	check(unix.Mount(path, path, "", unix.MS_BIND, ""))
	check(unix.Mount("", path, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	value(shell(r.dir, "seq 2000 >db"))
	r.requireExactBackup("")
}

func TestRun_KeepsCopyOfLargeFileThroughQuietMoment(t *testing.T) {
	r := newKeepingRig(t, "10m")
	value(shell(r.dir, "truncate -s 65M db"))
	r.backUp("[ $1 != 1 ] || echo >>db")

	r.backUp("")
	if r.Kept.IsEmpty() {
		t.Error("the copy is gone")
	}
}

func TestRun_TakesSpaceFromKeptCopies(t *testing.T) {
	r := newKeepingRig(t, "10m")
	value(shell(r.dir, `mkdir -p "$1"; head -c 5M /dev/zero >"$1/1"`, r.Kept.Dir("other")))
	r.start(r.pod, exec.Command("sh", "-c", "exec 3>db; yes | head -c 8M >&3; echo; exec sleep 600"))

	r.requireExactBackup("")
	if !r.Kept.IsEmpty() {
		t.Error("copies are kept on a disk that is 80% full")
	}
}
