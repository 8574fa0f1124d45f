package backups

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"kineshim/internal/bytesize"
	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/volumes"
	"kineshim/volumes/kept"
	"kineshim/volumes/restic"
)

// readiness judges whether this server could restore all backed-up volumes of the other one.
// resticErr is from restic.Installed.
func (s Server) readiness(ctx context.Context, st State, resticErr error) health.Condition {
	here := s.Host.Server
	c := health.Fail(healthcode.VolumeRestoreUnready, "", nil).Say("%s couldn't restore all of the other server's volumes.", here)

	var all []volumes.Backup
	byStorage := map[string][]volumes.Backup{}
	notAllowed := map[string][]volumes.Backup{} // by parent directory
	for _, v := range st.Volumes {
		last := st.Known[v.UID].Last
		if last == nil || v.Uncovered != "" || v.Server == here {
			continue
		}

		all = append(all, *last)
		if storage, _, err := s.Host.Split(v.Path); err == nil {
			byStorage[storage] = append(byStorage[storage], *last)
		} else {
			parent := filepath.Dir(v.Path)
			notAllowed[parent] = append(notAllowed[parent], *last)
		}
	}

	if resticErr != nil && len(all) > 0 {
		c = c.Because(nameClaims(all) + ": " + shorten(resticErr)).Do("Install restic on " + here)
	}

	disks, unreadable := groupByDisk(byStorage)
	if len(unreadable) > 0 {
		c = c.Because(unreadable...).Do("Check that disk on " + here + " with dmesg and findmnt")
	}
	keepsHoles := sync.OnceValue(func() bool { return restic.KeepsHoles(ctx) })
	for _, d := range disks {
		d.Disk = kept.In(s.Host.StateDir).AfterClear(d.Disk)
		if why := d.shortage(keepsHoles); why != "" {
			c = c.Because(nameClaims(d.backups) + ": " + why).
				Do(fmt.Sprintf("Free or add space for %q on %s. Until then, only the applications that fit can be restored",
					d.storage, here))
		}
	}

	for _, parent := range slices.Sorted(maps.Keys(notAllowed)) {
		c = c.Because(fmt.Sprintf("%s: %q isn't a storage directory on %s", nameClaims(notAllowed[parent]), parent, here)).
			Do(fmt.Sprintf("Add this line to %s on %s: %s", volumes.AllowedFile, here, parent))
		for _, warning := range s.Host.Warnings {
			c = c.Because(warning.Error())
		}
	}
	return c.PassIfEmpty()
}

// nameClaims names the claims of some backups, the largest first.
func nameClaims(all []volumes.Backup) string {
	largestFirst := func(a, b volumes.Backup) int { return cmp.Compare(b.Bytes, a.Bytes) }

	var refs []string
	for _, b := range slices.SortedStableFunc(slices.Values(all), largestFirst) {
		refs = append(refs, b.Ref())
	}
	return strings.Join(abridge(refs), ", ")
}

// targetDisk is a file system, with the backups that would be restored onto it.
type targetDisk struct {
	volumes.Disk
	// storage is one of its storage directories.
	storage string
	backups []volumes.Backup
}

// groupByDisk also returns a line for each storage directory that it can't examine.
func groupByDisk(byStorage map[string][]volumes.Backup) (disks []targetDisk, unreadable []string) {
	for _, storage := range slices.Sorted(maps.Keys(byStorage)) {
		d, err := fsutil.Within(fsutil.ExternalTimeout, "statfs", storage, volumes.DiskOf)
		if err != nil {
			unreadable = append(unreadable, nameClaims(byStorage[storage])+": "+shorten(err))
			continue
		}

		i := slices.IndexFunc(disks, func(other targetDisk) bool { return other.Device == d.Device })
		if i < 0 {
			i = len(disks)
			disks = append(disks, targetDisk{Disk: d, storage: storage})
		}
		disks[i].backups = append(disks[i].backups, byStorage[storage]...)
	}
	return disks, unreadable
}

// shortage returns "" if the backups fit. It calls keepsHoles, which runs restic, only if they
// don't fit at their full size.
func (d targetDisk) shortage(keepsHoles func() bool) string {
	var needBytes, holeBytes, files int64
	for _, b := range d.backups {
		needBytes += b.Bytes
		files += b.Files
		if b.DiskBytes > 0 {
			holeBytes += b.Bytes - b.DiskBytes
		}
	}

	reserveBytes := volumes.ReserveBytes(d.Total)
	usableBytes := d.Free - reserveBytes
	hint := ""
	if needBytes > usableBytes && holeBytes > 0 {
		if keepsHoles() {
			needBytes -= holeBytes
		} else {
			hint = "; restic 0.17 or newer would save " + bytesize.Format(holeBytes) + " in sparse files"
		}
	}

	switch {
	case needBytes > usableBytes:
		return fmt.Sprintf("%q needs %s and a reserve of %s, but has %s free%s",
			d.storage, bytesize.Format(needBytes), bytesize.Format(reserveBytes), bytesize.Format(d.Free), hint)
	case !d.HasInodesFor(files):
		return fmt.Sprintf("%q has too few free inodes for %d files", d.storage, files)
	}
	return ""
}
