package datadir

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"kineshim/internal/bytesize"
	"kineshim/internal/disk"
	"kineshim/internal/fsutil"
	"kineshim/internal/process/service"
	"kineshim/postgres"
	"kineshim/postgres/statedir"
)

// cloneReserve is how much space a clone leaves free, since WAL arrives with the copy.
const cloneReserve = 64 << 20

// CheckCloneSpace returns ErrNoRoom unless a second data directory of this one's size fits.
// PostgreSQL may be running. setsAside: the first one is going to stay.
func (b *Builder) CheckCloneSpace(setsAside bool) error {
	here := footprintOf(b.cfg.DataDir)
	// The next clone first removes what an interrupted one has left.
	left := footprintOf(b.cfg.DataDir + statedir.NewSuffix)
	return b.fits(here.diskBytes-left.diskBytes, here.files-left.files, setsAside)
}

// checkSpace returns ErrNoRoom if a copy with that many bytes and files doesn't fit beside the old
// data directory. Without an old directory the copy is tried anyway, as nothing could be removed
// for it.
func (b *Builder) checkSpace(bytes, files int64, job cloneJob) error {
	removable := b.cfg.DataDir
	if b.hasPrevious() {
		removable = b.previousDir()
	} else if !job.old.Exists {
		return nil
	}
	setsAside := job.peerDamaged && job.keepAt != ""
	err := b.fits(bytes, files, setsAside)
	switch {
	case err == nil:
		return nil
	case setsAside:
		return fmt.Errorf("%w: free some space, but keep that directory, which may have the only good copy "+
			"of an application's data", err)
	}

	// The primary's status shows this too.
	return fmt.Errorf("%w: free some space. The old data is kept until the copy is complete; "+
		"if it is no longer needed, on the standby: systemctl stop kineshim, rm -r %s, systemctl start kineshim",
		err, service.ShellQuote(removable))
}

// fits returns ErrNoRoom if the disk can't take that many more bytes and files. If nothing is removed
// afterwards, they must not leave it nearly full either.
func (b *Builder) fits(bytes, files int64, permanently bool) error {
	usage, err := b.dir.Space(filepath.Dir(b.cfg.DataDir))
	if err != nil {
		b.log.Warn("can't check free space for the clone", "error", err)
		return nil
	}
	bytes += cloneReserve
	files += fsutil.FullInodes
	if permanently {
		bytes += disk.Of(usage).LowMark()
	}
	var lacks string
	switch {
	case usage.Free < bytes:
		lacks = bytesize.Format(bytes) + ", and " + bytesize.Format(usage.Free)
	case usage.Inodes > 0 && usage.FreeInodes < files:
		lacks = fmt.Sprintf("about %d inodes, one per file, and %d", files, usage.FreeInodes)
	default:
		return nil
	}
	return fmt.Errorf("%w: the copy needs %s are free on the disk of %s", postgres.ErrNoRoom, lacks, b.cfg.DataDir)
}

// footprint is the size of a data directory without its WAL, which a clone doesn't copy.
type footprint struct{ diskBytes, apparentBytes, files int64 }

// footprintOf leaves out what it can't read, such as a file that PostgreSQL has just removed.
func footprintOf(dataDir string) (f footprint) {
	_ = fs.WalkDir(os.DirFS(dataDir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if d.IsDir() && name == "pg_wal" {
			return fs.SkipDir
		}
		if info, err := d.Info(); err == nil && info.Mode().IsRegular() {
			f.diskBytes += info.Sys().(*syscall.Stat_t).Blocks * 512
			f.apparentBytes += info.Size()
			f.files++
		}
		return nil
	})
	return f
}

// density is less than 1 on a file system that compresses, where a copy will shrink as much.
func (f footprint) density() float64 {
	if f.diskBytes >= f.apparentBytes {
		return 1
	}
	return float64(f.diskBytes) / float64(f.apparentBytes)
}
