package applications

import (
	"context"
	"maps"
	"slices"

	"kineshim/internal/disk"
	"kineshim/internal/health/observed"
	"kineshim/postgres/admin"
)

const (
	// namedDatabases is how many of the largest databases the condition lists.
	namedDatabases = 3
	// Shrinking databases is suggested if they have at least 1/worthShrinking of the missing space.
	worthShrinking = 10
)

// describe returns the parameters of DatabasesReadOnly.
func (g *spaceGuard) describe(ctx context.Context, short []observed.Shortage,
	all []admin.DatabaseUsage) *observed.LowSpace {
	low := &observed.LowSpace{Shortages: short}

	var databaseBytes, missingBytes int64
	for _, d := range all {
		databaseBytes += d.Bytes
	}
	var own *admin.OwnUsage
	if len(all) > 0 { // otherwise, their size is unknown
		own = g.measureOwn(ctx)
	}

	disks := g.disks()
	for _, name := range slices.Sorted(maps.Keys(disks)) {
		d := disks[name]
		lacksBytes := g.lack(name, d) != "" && d.Free < d.ResumeMark()
		if lacksBytes && own != nil {
			missingBytes = max(missingBytes, d.ResumeMark()-d.Free)
			low.Disks = append(low.Disks, g.diskUse(name, d, databaseBytes, own))
		}
	}

	for i, d := range all {
		size := observed.DatabaseSize{
			Name: d.Name, Bytes: d.Bytes, Filled: g.filled[d.Name],
			Refused: slices.Contains(g.refused, d.Name), WasWriting: slices.Contains(g.writers, d.Name),
		}
		if i < namedDatabases || size.Filled != "" || size.Refused || size.WasWriting {
			low.Databases = append(low.Databases, size)
		}
	}

	low.WorthShrinking = databaseBytes >= missingBytes/worthShrinking
	return low
}

// measureOwn returns nil if it fails.
func (g *spaceGuard) measureOwn(ctx context.Context) *admin.OwnUsage {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()

	own, err := g.ownUsage(ctx)
	if err != nil {
		g.warn(err)
		return nil
	}
	return &own
}

// diskUse returns what fills a disk. The standby has the same databases, but its WAL is unknown.
func (g *spaceGuard) diskUse(name string, d disk.State, databaseBytes int64, own *admin.OwnUsage) observed.DiskUse {
	use := observed.DiskUse{Server: name, DatabaseBytes: databaseBytes, DatastoreBytes: own.DatastoreBytes}
	if name == g.self {
		use.WALBytes = own.WALBytes
	}
	if name == g.self && own.RetainedBytes > slackBytes {
		use.RetainedBytes = own.RetainedBytes
	}
	use.OtherBytes = max(d.Total-d.Free-databaseBytes-own.DatastoreBytes-use.WALBytes, 0)
	return use
}
