package restic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/testkit/testenv"
)

// archive has GNU tar describe a tree: content, types, hard links, owners, modes, times and attributes.
func archive(t *testing.T, dir string) []byte {
	out, err := exec.Command(testenv.Program(t, "tar"), "-C", dir, "-cf-", "--sort=name", "--numeric-owner",
		"--xattrs", "--xattrs-include=user.*", "--pax-option=exthdr.name=x,delete=atime,delete=ctime", ".").Output()
	check(t, err)
	return out
}

// update backs up the volume, and restores it over the extraction in dir. It returns the bytes downloaded.
func (f *fixture) update(dir string) (downloaded int64) {
	t := f.t
	t.Helper()
	id := f.backup().ID
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	check(t, Reuse(dir, dir))
	check(t, f.Restore(ctx, id, dir, func(n int64) { downloaded = n }))

	if !bytes.Equal(archive(t, dir), archive(t, f.source.Dir)) {
		wantTree(t, dir, describe(t, f.source.Dir))
		t.Fatal("tar finds other hard links or attributes in the extraction than in the volume")
	}
	return downloaded
}

// mutator changes a tree at random. It uses few names, so that they often change their type.
type mutator struct {
	*rand.Rand
	t *testing.T
}

func (m mutator) content(size int) []byte {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(m.Int()), byte(m.Int())}).Read(content)
	return content
}

func (m mutator) changeDir(dir string, width int) {
	lastFile := ""
	for i := range width {
		path := filepath.Join(dir, fmt.Sprint(i, []string{"", ": x", "\n\xff"}[i%3]))
		if _, err := os.Lstat(path); err != nil || m.IntN(3) == 0 {
			m.replace(path, lastFile)
		}

		info, err := os.Lstat(path)
		if err != nil {
			continue
		}
		if info.IsDir() {
			m.changeDir(path, width/8)
		} else if info.Mode().IsRegular() {
			m.changeFile(path, info)
			lastFile = path
		}
	}
	m.changeMetadata(dir)
}

func (m mutator) replace(path, linkable string) {
	check(m.t, os.RemoveAll(path))
	switch m.IntN(9) {
	case 0, 1:
		check(m.t, os.Mkdir(path, 0o755))
	case 2:
		check(m.t, os.Symlink(strconv.Itoa(m.IntN(10)), path))
	case 3:
		check(m.t, unix.Mkfifo(path, 0o600))
	case 4, 5:
		if linkable != "" {
			check(m.t, os.Link(linkable, path))
		}
	case 6, 7:
		check(m.t, os.WriteFile(path, m.content([]int{0, 100, 3 << 20}[m.IntN(3)]), 0o600))
	}
}

// changeFile keeps the modification time.
func (m mutator) changeFile(path string, before fs.FileInfo) {
	content, err := os.ReadFile(path)
	check(m.t, err)
	offset := m.IntN(len(content) + 1)

	switch m.IntN(6) {
	case 0:
		copy(content[offset:], m.content(10))
		check(m.t, os.WriteFile(path, content, 0o600))
	case 1:
		clear(content[offset/2 : offset])
		check(m.t, os.WriteFile(path, content, 0o600))
	case 2:
		check(m.t, os.Truncate(path, int64(offset)))
	case 3: // A hole replaces the end.
		check(m.t, os.Truncate(path, int64(offset)))
		check(m.t, os.Truncate(path, 3<<20))
	case 4: // This breaks a hard link.
		check(m.t, os.Remove(path))
		check(m.t, os.WriteFile(path, content, 0o600))
	}

	m.changeMetadata(path)
	check(m.t, os.Chtimes(path, time.Time{}, before.ModTime()))
}

func (m mutator) changeMetadata(path string) {
	check(m.t, os.Chown(path, m.IntN(3), m.IntN(3)))
	check(m.t, unix.Chmod(path, m.Uint32N(0o10000)))

	err := unix.Setxattr(path, "user.test", m.content(4), 0)
	if err == nil && m.IntN(2) == 0 {
		err = unix.Removexattr(path, "user.test")
	}
	if !errors.Is(err, unix.ENOTSUP) { // an older tmpfs
		check(m.t, err)
	}
}

func TestRestore_UpdateEqualsTheSource(t *testing.T) {
	testenv.Root(t)
	f := longFixture(t, t.TempDir())
	seed, err := strconv.ParseUint(os.Getenv("KINESHIM_SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	t.Logf("KINESHIM_SEED=%d", seed)
	m := mutator{rand.New(rand.NewPCG(seed, 0)), t}

	dir := t.TempDir()
	for range 4 {
		m.changeDir(f.source.Dir, 48)
		f.update(dir)
	}

	f.source.Dir = t.TempDir() // It is empty, and has another name.
	m.changeMetadata(f.source.Dir)
	f.update(dir)
}

func TestRestore_UpdateDownloadsOnlyChangesAndKeepsHoles(t *testing.T) {
	f := longFixture(t, t.TempDir())
	f.fill("file", 16<<20) // It has a hard link.
	dir := t.TempDir()

	var downloaded int64
	for _, size := range []int64{32 << 20, 40 << 20} {
		f.fill("sparse", 100)
		check(t, os.Truncate(f.source.Dir+"/sparse", size))
		downloaded = f.update(dir)

		info, err := os.Stat(dir + "/sparse")
		check(t, err)
		if used := statOf(info).Blocks * statBlockBytes; f.version.atLeast(withSparse) && used > 4<<20 {
			t.Errorf("the sparse file occupies %d bytes, want at most 4 MiB", used)
		}
	}

	if reused := downloaded < 1<<20; reused != f.Incremental() {
		t.Errorf("the update downloaded %d bytes, with Incremental() = %t", downloaded, f.Incremental())
	}
}

func TestRestore_ResumesAfterAFullDisk(t *testing.T) {
	small := mountTmpfs(t, "8m")
	f := longFixture(t, t.TempDir())
	for i := range 40 {
		f.fill(fmt.Sprint("photo", i), 256<<10)
	}
	id := f.backup().ID

	wantOrdinaryFailure(t, f.Restore(t.Context(), id, small+"/first", nil), "no space left")
	_, err := os.Lstat(small + "/first")
	wantIs(t, err, fs.ErrNotExist)

	check(t, unix.Mount("", small, "", unix.MS_REMOUNT, "size=16m"))
	check(t, Reuse(small+"/first.partial", small+"/second"))
	var downloaded int64
	check(t, f.Restore(t.Context(), id, small+"/second", func(n int64) { downloaded = n }))
	wantTree(t, small+"/second", describe(t, f.source.Dir))
	if resumed := downloaded < 8<<20; resumed != f.Incremental() {
		t.Errorf("the repeat downloaded %d bytes, with Incremental() = %t", downloaded, f.Incremental())
	}
}

func TestReuse_RepeatKeepsTheFiles(t *testing.T) {
	earlier, dir := t.TempDir(), t.TempDir()
	check(t, os.WriteFile(earlier+"/file", nil, 0o600))
	want := describe(t, earlier)

	check(t, Reuse(earlier, dir))
	wantIs(t, Reuse(earlier, dir), fs.ErrNotExist)
	check(t, Reuse(dir+".partial", dir))
	check(t, Reuse(dir+".partial/volume", dir))
	wantTree(t, dir+".partial/volume", want)
}
