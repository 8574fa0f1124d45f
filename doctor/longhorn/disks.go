package longhorn

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/sys/unix"

	"kineshim/internal/process/service"
	"kineshim/workloads/kube"
)

// syncFlag is the kernel's FS_SYNC_FL, which chattr calls S.
const syncFlag = 0x8

// node is Longhorn's object for a Node of the same name.
type node struct {
	Metadata metadata
	Spec     struct {
		Disks map[string]struct{ Path, DiskType string }
	}
}

// replicaDirs returns the directories in which the v1 engine keeps its replicas.
func (n node) replicaDirs() (dirs []string) {
	for _, disk := range n.Spec.Disks {
		if disk.DiskType != "block" { // only the v2 engine uses those
			dirs = append(dirs, filepath.Join(disk.Path, "replicas"))
		}
	}
	slices.Sort(dirs)
	return dirs
}

// checkDisks checks that writes to this server's replicas are synchronous, since Longhorn never syncs them.
func (c *checker) checkDisks(ctx context.Context, all []node) error {
	i := slices.IndexFunc(all, func(n node) bool { return n.Metadata.Name == c.self })
	if i < 0 {
		// Longhorn doesn't run on this server, unless its Node has another name than we assume.
		_, err := kube.Get[struct{}](ctx, c.client, kube.Nodes, c.self)
		return err
	}

	for _, dir := range all[i].replicaDirs() {
		c.checkReplicaDir(ctx, filepath.Join(c.k3s.Root, dir))
	}
	return nil
}

func (c *checker) checkReplicaDir(ctx context.Context, dir string) {
	// chattr doesn't follow a symbolic link.
	resolved, err := filepath.EvalSymlinks(dir)
	lacking := 0
	if err == nil {
		lacking, err = countWithoutSync(ctx, resolved)
	}

	switch {
	case errors.Is(err, fs.ErrNotExist):
		c.Unsure("mount that disk, or remove it from this node in Longhorn",
			"can't check the attribute S: %q doesn't exist", dir)
	case errors.Is(err, unix.ENOTTY), errors.Is(err, unix.EOPNOTSUPP):
		c.warn("give Longhorn a disk with ext4 or XFS instead: see "+manual+"#power-cuts",
			"the file system of %q has no attribute S, so a power cut of both servers can lose acknowledged writes", dir)
	case err != nil:
		c.report(fmt.Sprintf("the attribute S in %q", dir), err)
	case lacking > 0:
		c.warn(chattrCommand(resolved)+"\nthat makes writes slower: see "+manual+"#power-cuts",
			"Longhorn ignores fsync, and the attribute S is missing in %q (on %d of its files and directories), "+
				"so a power cut of both servers can lose acknowledged writes", dir, lacking)
	default:
		c.OK("writes to the replicas in %q are synchronous", dir)
	}
}

func chattrCommand(dir string) string {
	if strings.ContainsFunc(dir, unicode.IsControl) { // a report can't show it as one word
		return "run chattr -R +S on that directory, as root"
	}
	return "sudo chattr -R +S " + service.ShellQuote(dir)
}

// countWithoutSync counts the files and directories without the attribute S, including dir itself. A
// file inherits the attribute only when it is created, so each one is checked.
func countWithoutSync(ctx context.Context, dir string) (count int, err error) {
	err = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && (entry.IsDir() || entry.Type().IsRegular()) {
			var isSync bool
			if isSync, err = hasSyncFlag(path); err == nil && !isSync {
				count++
			}
		}

		deletedMeanwhile := errors.Is(err, fs.ErrNotExist) && path != dir
		if err != nil && !deletedMeanwhile {
			return err
		}
		return ctx.Err()
	})
	return count, err
}

func hasSyncFlag(path string) (bool, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW, 0)
	if err != nil {
		return false, err
	}
	defer f.Close() // only read

	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil {
		return false, fmt.Errorf("read the attributes of %q: %w", path, err)
	}
	return flags&syncFlag != 0, nil
}
