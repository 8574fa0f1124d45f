package backups

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/volumes"
	"kineshim/volumes/kept"
	"kineshim/volumes/restic"
)

// readiness judges whether this server could restore all backed-up volumes of the other one.
// resticErr is from restic.Installed.
func (s Server) readiness(ctx context.Context, st State, resticErr error) health.Condition {
	here := s.Host.Server
	found := observed.RestoreObstacles{Server: here, NotAllowed: map[string][]string{}, AllowedFile: volumes.AllowedFile}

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
		found.NoRestic = observed.ClaimsError{Claims: nameClaims(all), Err: shorten(resticErr)}
	}

	disks, unreadable := groupByDisk(byStorage)
	found.Unreadable = unreadable
	keepsHoles := sync.OnceValue(func() bool { return restic.KeepsHoles(ctx) })
	for _, d := range disks {
		d.Disk = kept.In(s.Host.StateDir).AfterClear(d.Disk)
		if full, fits := d.shortage(keepsHoles); !fits {
			found.Full = append(found.Full, full)
		}
	}

	for parent, backups := range notAllowed {
		found.NotAllowed[parent] = nameClaims(backups)
	}
	for _, warning := range s.Host.Warnings {
		found.Warnings = append(found.Warnings, warning.Error())
	}

	if len(found.NoRestic.Claims)+len(found.Unreadable)+len(found.Full)+len(found.NotAllowed) == 0 {
		return health.Pass(healthcode.VolumeRestoreUnready, "")
	}
	return health.Fail(healthcode.VolumeRestoreUnready, "", found)
}

// nameClaims names the claims of some backups, the largest first.
func nameClaims(all []volumes.Backup) []string {
	largestFirst := func(a, b volumes.Backup) int { return cmp.Compare(b.Bytes, a.Bytes) }

	var refs []string
	for _, b := range slices.SortedStableFunc(slices.Values(all), largestFirst) {
		refs = append(refs, b.Ref())
	}
	return refs
}

// targetDisk is a file system, with the backups that would be restored onto it.
type targetDisk struct {
	volumes.Disk
	// storage is one of its storage directories.
	storage string
	backups []volumes.Backup
}

// groupByDisk also returns an error for each storage directory that it can't examine.
func groupByDisk(byStorage map[string][]volumes.Backup) (disks []targetDisk, unreadable []observed.ClaimsError) {
	for _, storage := range slices.Sorted(maps.Keys(byStorage)) {
		d, err := fsutil.Within(fsutil.ExternalTimeout, "statfs", storage, volumes.DiskOf)
		if err != nil {
			unreadable = append(unreadable,
				observed.ClaimsError{Claims: nameClaims(byStorage[storage]), Err: shorten(err)})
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

// shortage compares the backups with the disk. It calls keepsHoles, which runs restic, only if they
// don't fit at their full size.
func (d targetDisk) shortage(keepsHoles func() bool) (_ observed.FullStorage, fits bool) {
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
	if needBytes > usableBytes && holeBytes > 0 && keepsHoles() {
		needBytes -= holeBytes
		holeBytes = 0
	}

	full := observed.FullStorage{
		Claims: nameClaims(d.backups), Path: d.storage,
		NeedBytes: needBytes, ReserveBytes: reserveBytes, FreeBytes: d.Free, HoleBytes: holeBytes,
	}
	if needBytes > usableBytes {
		return full, false
	}
	full.Files = files
	return full, d.HasInodesFor(files)
}
