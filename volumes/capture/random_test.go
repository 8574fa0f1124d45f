package capture

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"kineshim/testkit/testenv"
)

// step changes dir with at most one system call. Many steps fail, and do so again in a replay.
func step(dir string, random *rand.Rand) {
	subdir := func() string { return fmt.Sprint(dir, "/d", random.IntN(4)) }
	name := func() string { return fmt.Sprint(subdir(), "/f", random.IntN(8)) }
	path := name()
	n := random.IntN(1 << 20)
	data := []byte(strconv.Itoa(n))
	switch kind := random.IntN(16); kind {
	case 0:
		_ = unix.Mkdir(subdir(), 0o755)
	case 1:
		_ = unix.Renameat2(unix.AT_FDCWD, subdir(), unix.AT_FDCWD, subdir(), unix.RENAME_EXCHANGE)
	case 2, 3, 4:
		_ = unix.Mknod(path, unix.S_IFREG|0o644, 0)
	case 5:
		_ = unix.Unlink(path)
	case 6:
		_ = unix.Rename(path, name())
	case 7:
		_ = unix.Link(path, name())
	case 8:
		_ = unix.Symlink(string(data), path)
	case 9:
		_ = unix.Truncate(path, int64(n%(2*blockBytes)))
	case 10:
		_ = unix.Chmod(path, uint32(n&0o777))
	case 11:
		_ = unix.Lchown(path, n%1000, n%999)
	case 12:
		_ = unix.Lsetxattr(path, "user.test", data, 0)
	default:
		if fd, err := unix.Open(path, unix.O_WRONLY|kind%2*unix.O_APPEND, 0); err == nil {
			value(unix.Pwrite(fd, data, int64(n%(2*blockBytes))))
			unix.Close(fd)
		}
	}
}

// runRandom counts its steps in a mapped file.
func runRandom(args []string) {
	random := rand.New(rand.NewPCG(value(strconv.ParseUint(args[0], 10, 64)), 0))
	steps := (*atomic.Uint64)(unsafe.Pointer(&mapFile("steps")[0]))
	for {
		step(".", random)
		n := steps.Add(1)
		if n == 300 {
			fmt.Println()
		}
		if n%10 == 0 {
			time.Sleep(time.Millisecond)
		}
	}
}

// describe returns everything about a tree but its times.
func describe(root string) map[string]string {
	tree := map[string]string{}
	firstName := map[uint64]string{}
	buffer := make([]byte, 4096)
	check(filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		check(err)
		name := strings.TrimPrefix(path, root)
		var stat unix.Stat_t
		check(unix.Lstat(path, &stat))
		if firstName[stat.Ino] == "" {
			firstName[stat.Ino] = name
		}
		content, _ := os.Readlink(path)
		if entry.Type().IsRegular() {
			content = fmt.Sprint(stat.Size, crc32.ChecksumIEEE(value(os.ReadFile(path))))
		}
		tree[name] = fmt.Sprintln(stat.Mode, stat.Uid, stat.Gid, firstName[stat.Ino], content)
		for _, attribute := range []string{"user.test", "trusted.test", "system.posix_acl_access"} {
			if n, err := unix.Lgetxattr(path, attribute, buffer); err == nil {
				tree[name] += fmt.Sprintf("%s=%q", attribute, buffer[:n])
			}
		}
		return nil
	}))
	return tree
}

// The oracle replays the seed in an idle directory, up to the step that the copy claims to show.
// Without the pause, a copy must be as good or say that it isn't. Kept copies are damaged at random.
func TestRun_RandomChangesGivePointInTime(t *testing.T) {
	for seed := range rounds(4, 30) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			r := newRig(t, seed)
			r.NoPause = seed%3 == 2
			if seed%5 != 0 {
				r.keepCopies()
			}
			faults := rand.New(rand.NewPCG(uint64(seed), 1))
			r.start(r.pod, program("random", strconv.Itoa(seed)))
			replay := t.TempDir()
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			stepsIn := func(dir string) uint64 { return binary.NativeEndian.Uint64(value(os.ReadFile(dir + "/steps"))) }
			var done uint64
			for range rounds(3, 5) {
				r.damageKept(faults)
				testenv.Until(t, "the writer is ahead", func() bool { return stepsIn(r.dir) > done })
				before := stepsIn(r.dir)
				copied, result := r.backUp("")
				if r.NoPause && result.Torn != "" {
					continue
				}
				steps := stepsIn(copied)
				if steps < before {
					t.Fatalf("the copy shows step %d, but began after %d", steps, before)
				}
				for ; done < steps; done++ {
					step(replay, random)
				}
				check(os.Remove(copied + "/steps"))
				got := describe(copied)
				if !cmp.Equal(describe(replay), got) { // the last step may not have been counted
					step(replay, random)
					done++
				}
				if diff := cmp.Diff(describe(replay), got); diff != "" {
					t.Fatalf("step %d, %+v:\n%s", steps, result, diff)
				}
			}
		})
	}
}
