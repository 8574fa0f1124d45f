package probe

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"kineshim/internal/disk"
	"kineshim/internal/fsutil"

	"golang.org/x/sys/unix"
)

// Disk examines the file system of a directory.
type Disk interface {
	// Sync writes syncBytes to a temporary file and waits until they are on the disk, syncTimes
	// times or until ctx ends. It returns how long each write took.
	Sync(ctx context.Context, dir string) ([]time.Duration, error)
	Space(dir string) (Space, error)
}

// Space is the free space of a file system.
type Space struct {
	disk.State
	// InMemory means that its content is lost when the machine is powered off.
	InMemory bool
	// CopyOnWrite is the type of a file system that never overwrites in place; "" for others.
	CopyOnWrite string
}

const (
	syncBytes = 8 << 10 // PostgreSQL's block
	syncTimes = 100
)

// zfsMagic is not in the kernel's headers.
const zfsMagic = 0x2fc12fc1

var copyOnWrite = map[uint32]string{
	unix.BTRFS_SUPER_MAGIC: "btrfs", unix.BCACHEFS_SUPER_MAGIC: "bcachefs", zfsMagic: "ZFS",
}

// LocalDisk examines this machine's disks.
type LocalDisk struct{}

func (LocalDisk) Space(dir string) (Space, error) {
	s, err := disk.Look(dir)
	if err != nil {
		return Space{}, err
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return Space{}, fmt.Errorf("statfs %s: %w", dir, err)
	}
	kind := uint32(fs.Type) // on 32-bit machines Type is signed, and too small for some constants
	inMemory := kind == unix.TMPFS_MAGIC || kind == unix.RAMFS_MAGIC
	return Space{State: s, InMemory: inMemory, CopyOnWrite: copyOnWrite[kind]}, nil
}

// Sync overwrites the same block of a file, as PostgreSQL does with recycled WAL. So it measures
// the disk, and not how the file system extends files. The first write, which does that, isn't
// counted.
func (LocalDisk) Sync(ctx context.Context, dir string) (took []time.Duration, err error) {
	path := filepath.Join(dir, "doctor-"+rand.Text()+".tmp")
	// doctor runs as root, but the service owns dir
	f, err := fsutil.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), fsutil.Remove(path)) }()
	block := make([]byte, syncBytes)
	if _, err = f.WriteAt(block, 0); err == nil {
		err = f.Sync()
	}
	for i := 0; i < syncTimes && err == nil && ctx.Err() == nil; i++ {
		block[0] = byte(i)
		began := time.Now()
		if _, err = f.WriteAt(block, 0); err == nil {
			err = disk.SyncData(f)
		}
		if err == nil {
			took = append(took, time.Since(began))
		}
	}
	return took, err
}
