package testnet

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Disk is a small ext4 file system for one host, in a file. Its methods are for one goroutine at a
// time.
type Disk struct {
	image string
	// copies counts the disks that have replaced it.
	copies int
	// Path is where it is mounted.
	Path string
}

// diskInodes are few enough to be used up in a second, and several times what a node needs.
const diskInodes = 16_384

// AddDisk creates a file system of the given size and mounts it at the name under the network's
// directory. It reserves nothing for root, so all users see the same free space.
func (s *Network) AddDisk(name string, bytes int64) (*Disk, error) {
	d := &Disk{image: filepath.Join(s.dir, name+".img"), Path: filepath.Join(s.dir, name)}
	s.disks[name] = d
	_, err := command("mkfs.ext4", "-q", "-m", "0", "-N", strconv.Itoa(diskInodes), "-E",
		"lazy_itable_init=1,lazy_journal_init=1,nodiscard",
		d.image, fmt.Sprintf("%dk", bytes>>10))
	if err == nil {
		err = errors.Join(os.MkdirAll(d.Path, 0o755), d.mount())
	}
	if err != nil {
		return nil, fmt.Errorf("add disk: %w", err)
	}
	return d, errors.Join(os.Remove(filepath.Join(d.Path, "lost+found")), os.Chmod(d.Path, 0o755))
}

// Disk returns the disk of that name.
func (s *Network) Disk(name string) *Disk { return s.disks[name] }

// mount is like that of Debian's installer: errors turn the file system read-only.
func (d *Disk) mount() error {
	_, err := command("mount", "-o", "loop,errors=remount-ro", d.image, d.Path)
	return err
}

// detachWithin is how long the kernel may take to release an unmounted file system on a busy
// machine.
const detachWithin = 20 * time.Second

// unmount unmounts a path and all below it. It retries while something holds a file system: a
// killed process may already be a zombie while the last of its threads still closes files.
func unmount(path string) error {
	for end := time.Now().Add(detachWithin); ; time.Sleep(20 * time.Millisecond) {
		out, err := command("umount", "--recursive", path)
		if err == nil || !strings.Contains(out, "busy") || time.Now().After(end) {
			return err
		}
	}
}

// Repair makes a broken file system usable again, as an operator does after stopping everything
// that used it.
func (d *Disk) Repair() error {
	if err := d.detach(); err != nil {
		return err
	}
	out, err := command("e2fsck", "-f", "-y", d.image)
	if err != nil && !strings.Contains(out, "FILE SYSTEM WAS MODIFIED") && !strings.Contains(out, "recovering journal") {
		return err
	}
	return d.mount()
}

// Remount acts like a reboot after a power cut: it keeps what was flushed, and replays the journal.
func (d *Disk) Remount() error {
	if err := d.detach(); err != nil {
		return err
	}
	return d.mount()
}

// detach unmounts the file system and waits until the kernel has released it. While another mount
// namespace still has it mounted, it keeps its state, even a broken one. In that case, the host
// gets another disk with the same content.
func (d *Disk) detach() error {
	if err := unmount(d.Path); err != nil {
		return err
	}
	for end := time.Now().Add(detachWithin); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if device, err := d.device(); err != nil || device == "" {
			return err
		}
	}
	d.copies++
	other := fmt.Sprintf("%s.%d", d.image, d.copies)
	_, err := command("cp", "--sparse=always", d.image, other)
	d.image = other
	return err
}

// device returns the path of the loop device; "" if there is none any more.
func (d *Disk) device() (string, error) {
	out, err := command("losetup", "--noheadings", "--output", "NAME", "--associated", d.image)
	return strings.TrimSpace(out), err
}

// Flushes returns how often the device's write cache has been flushed. An fsync takes up to two.
func (d *Disk) Flushes() (int, error) {
	var s unix.Stat_t
	if err := unix.Stat(d.Path, &s); err != nil {
		return 0, fmt.Errorf("stat %s: %w", d.Path, err)
	}
	stat, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(s.Dev), unix.Minor(s.Dev)))
	if err != nil {
		return 0, err
	}
	const flushesField = 15
	fields := strings.Fields(string(stat))
	if len(fields) <= flushesField {
		return 0, errors.New("counting flushes needs Linux 5.5")
	}
	return strconv.Atoi(fields[flushesField])
}

// ReadOnly makes the kernel find an error on the file system and remount it read-only, even with
// open files: writes fail with EROFS.
func (d *Disk) ReadOnly() error {
	device, err := d.device()
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join("/sys/fs/ext4", filepath.Base(device), "trigger_fs_error"), []byte("lab\n"), 0o200)
}

const (
	// ioctlShutdown is EXT4_IOC_SHUTDOWN, _IOR('X', 125, __u32).
	ioctlShutdown = 0x8004587d
	// shutdownNoFlush is EXT4_GOING_FLAGS_NOLOGFLUSH: nothing more reaches the disk.
	shutdownNoFlush = 2
)

// Break makes all I/O on the file system fail with EIO from now on, like that of a dead disk.
func (d *Disk) Break() error {
	dir, err := os.Open(d.Path)
	if err != nil {
		return fmt.Errorf("break disk: %w", err)
	}
	defer dir.Close()
	if err := unix.IoctlSetPointerInt(int(dir.Fd()), ioctlShutdown, shutdownNoFlush); err != nil {
		return fmt.Errorf("break disk: %w", err)
	}
	return nil
}

// These files use up a disk's free space and its inodes.
const (
	fillFile = ".lab-fill"
	fillDir  = ".lab-files"
)

// Fill uses up all free space except about the given number of bytes. The space is allocated, not
// written.
func (d *Disk) Fill(leave int64) error {
	free, _, err := d.FreeSpace()
	if err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(d.Path, fillFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("fill disk: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	for more := free - leave; more > 0; more -= max(4<<10, more>>10) {
		err := unix.Fallocate(int(f.Fd()), 0, info.Size(), more)
		if !errors.Is(err, unix.ENOSPC) || more < 8<<10 { // near the end, the file's own metadata needs some space too
			return err
		}
	}
	return nil
}

// FillInodes uses up all inodes except the given number, with empty files. The disk keeps its free
// bytes.
func (d *Disk) FillInodes(leave uint64) error {
	dir := filepath.Join(d.Path, fillDir)
	err := os.MkdirAll(dir, 0o700)
	for i := 0; err == nil; i++ {
		var s unix.Statfs_t
		if err = unix.Statfs(d.Path, &s); err != nil || s.Ffree <= leave {
			break
		}
		err = os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600)
	}
	if errors.Is(err, unix.ENOSPC) {
		return nil
	}
	return err
}

// Empty releases the space and the inodes.
func (d *Disk) Empty() error {
	return errors.Join(os.RemoveAll(filepath.Join(d.Path, fillFile)), os.RemoveAll(filepath.Join(d.Path, fillDir)))
}

// FreeSpace returns the free space on the disk and its size, in bytes.
func (d *Disk) FreeSpace() (free, total int64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(d.Path, &s); err != nil {
		return 0, 0, fmt.Errorf("statfs %s: %w", d.Path, err)
	}
	return int64(s.Bavail) * s.Bsize, int64(s.Blocks) * s.Bsize, nil
}
