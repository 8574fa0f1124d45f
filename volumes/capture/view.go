package capture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	// The view never changes, so the kernel may cache everything.
	cacheTimeout = 365 * 24 * time.Hour
	// maxMissed limits what the next attempt stages: a chown of a whole library doesn't recur.
	maxMissed = 1000
)

// view is a read-only file system that serves a scan.
type view struct {
	fuse.RawFileSystem
	scan  *scan
	nodes []*file

	mu     sync.Mutex
	missed map[string]bool
	err    error // the first failed read of an unchanged file
}

// serve mounts the scan at dir while use runs. It returns the paths that had changed when read.
func serve(ctx context.Context, s *scan, dir string, use func() error) (missed []string, err error) {
	v := &view{RawFileSystem: fuse.NewDefaultRawFileSystem(), scan: s, missed: map[string]bool{}}
	v.nodes = []*file{fuse.FUSE_ROOT_ID: s.root}
	// Without extended attributes, restic needs no request for a file that it skips.
	options := &fuse.MountOptions{DisableXAttrs: true, DisableSplice: true}
	for _, f := range s.files {
		if len(f.xattrs) > 0 {
			options.DisableXAttrs = false
		}
		f.node = uint64(len(v.nodes))
		v.nodes = append(v.nodes, f)
	}
	// go-fuse's own mount lets child processes inherit the device, and they would hang if we died.
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/fuse: %w; run `modprobe fuse`, or allow FUSE in this container", err)
	}
	err = unix.Mount("kineshim", dir, "fuse.kineshim", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC,
		fmt.Sprintf("fd=%d,rootmode=40000,user_id=%d,group_id=%d", device, unix.Geteuid(), unix.Getegid()))
	if err != nil {
		unix.Close(device)
		return nil, fmt.Errorf("mount %s: %w", dir, err)
	}
	server, err := fuse.NewServer(v, fmt.Sprint("/dev/fd/", device), options)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("serve %s: %w", dir, err), unmount(dir))
	}
	var serving sync.WaitGroup
	serving.Go(server.Serve)
	// The first stat and chdir ask the server, which can't answer while Go starts a process there.
	if err = exec.CommandContext(ctx, "sh", "-c", `cd "$0" && test -d .`, dir).Run(); err != nil {
		err = fmt.Errorf("enter %s: %w", dir, err)
	} else {
		err = use()
	}
	if unmountErr := unmount(dir); unmountErr != nil {
		return nil, errors.Join(err, unmountErr)
	}
	serving.Wait()
	if v.err != nil {
		return nil, v.err
	}
	return slices.Sorted(maps.Keys(v.missed)), err
}

// unmount also disconnects whoever still uses the view, where that is permitted.
func unmount(dir string) error {
	err := unix.Unmount(dir, unix.MNT_FORCE|unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	if err == unix.EPERM {
		err = unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	}
	if err != nil && err != unix.EINVAL && err != unix.ENOENT {
		return fmt.Errorf("unmount %s: %w", dir, err)
	}
	return nil
}

func (v *view) attributes(f *file) fuse.Attr {
	attr := fuse.Attr{
		// Inode numbers repeat in btrfs subvolumes, and would look like hard links.
		Ino:  f.stat.Ino ^ bits.Reverse64(f.stat.Dev^v.scan.root.stat.Dev),
		Size: uint64(f.stat.Size), Blocks: uint64(f.stat.Blocks), Mode: f.stat.Mode, Nlink: uint32(f.stat.Nlink),
		Uid: f.stat.Uid, Gid: f.stat.Gid, Rdev: uint32(f.stat.Rdev),
	}
	mtime := time.Unix(f.stat.Mtim.Unix())
	ctime := f.ctime()
	if !f.settled {
		ctime = v.scan.start // restic skips a file whose times are those in the previous snapshot
	}
	attr.SetTimes(&mtime, &mtime, &ctime)
	return attr
}

func (v *view) Lookup(_ <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	entries := v.nodes[in.NodeId].entries
	i, found := slices.BinarySearchFunc(entries, name, func(e entry, name string) int {
		return strings.Compare(e.name, name)
	})
	if !found {
		return fuse.ENOENT
	}
	v.describe(entries[i].file, out)
	return fuse.OK
}

func (v *view) describe(f *file, out *fuse.EntryOut) {
	*out = fuse.EntryOut{NodeId: f.node, Attr: v.attributes(f)}
	out.SetEntryTimeout(cacheTimeout)
	out.SetAttrTimeout(cacheTimeout)
}

func (v *view) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.Attr = v.attributes(v.nodes[in.NodeId])
	out.SetTimeout(cacheTimeout)
	return fuse.OK
}

func (v *view) ReadDirPlus(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	entries := v.nodes[in.NodeId].entries
	for i := in.Offset; i < uint64(len(entries)); i++ {
		attr := v.attributes(entries[i].file)
		added := out.AddDirLookupEntry(fuse.DirEntry{Name: entries[i].name, Mode: attr.Mode, Ino: attr.Ino, Off: i + 1})
		if added == nil {
			break
		}
		v.describe(entries[i].file, added)
	}
	return fuse.OK
}

func (v *view) Readlink(_ <-chan struct{}, in *fuse.InHeader) ([]byte, fuse.Status) {
	return []byte(v.nodes[in.NodeId].target), fuse.OK
}

func (v *view) ListXAttr(_ <-chan struct{}, in *fuse.InHeader, out []byte) (uint32, fuse.Status) {
	names := slices.Sorted(maps.Keys(v.nodes[in.NodeId].xattrs))
	return xattrReply(out, strings.Join(append(names, ""), "\x00"))
}

func (v *view) GetXAttr(_ <-chan struct{}, in *fuse.InHeader, name string, out []byte) (uint32, fuse.Status) {
	value, found := v.nodes[in.NodeId].xattrs[name]
	if !found {
		return 0, fuse.ENOATTR
	}
	return xattrReply(out, value)
}

func xattrReply(out []byte, value string) (uint32, fuse.Status) {
	if copy(out, value) < len(value) {
		return uint32(len(value)), fuse.ERANGE
	}
	return uint32(len(value)), fuse.OK
}

// Open and Flush answer ENOSYS, after which the kernel lets them succeed without asking.
func (*view) Open(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.ENOSYS }
func (*view) Flush(<-chan struct{}, *fuse.FlushIn) fuse.Status              { return fuse.ENOSYS }

func (*view) StatFs(<-chan struct{}, *fuse.InHeader, *fuse.StatfsOut) fuse.Status { return fuse.OK }

func (v *view) Read(_ <-chan struct{}, in *fuse.ReadIn, out []byte) (fuse.ReadResult, fuse.Status) {
	f := v.nodes[in.NodeId]
	out = out[:max(0, min(int64(in.Size), f.stat.Size-int64(in.Offset)))]
	err := v.read(f, out, int64(in.Offset))
	if err == nil {
		return fuse.ReadResultData(out), fuse.OK
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if !errors.Is(err, errChanged) {
		v.err = cmp.Or(v.err, fmt.Errorf("read %q: %w", f.path, err))
	} else if len(v.missed) < maxMissed {
		v.missed[f.path] = true
	}
	return nil, fuse.EIO
}

func (v *view) read(f *file, out []byte, offset int64) error {
	if staged := v.scan.staging.copies[idOf(&f.stat)]; staged != nil {
		_, err := staged.ReadAt(out, offset)
		return err
	}
	h, err := handle(v.scan.Dir.Fd()).pin(f.path)
	if err != nil {
		return err
	}
	defer h.close()
	if err := h.verify(f); err != nil {
		return err
	}
	live, err := h.open()
	if err != nil {
		return err
	}
	defer live.Close()
	_, err = live.ReadAt(out, offset)
	return cmp.Or(h.verify(f), err)
}
