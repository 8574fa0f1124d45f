package applications

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"kineshim/internal/bytesize"
	"kineshim/internal/disk"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/postgres/admin"
)

const (
	// namedDatabases is how many of the largest databases the condition lists.
	namedDatabases = 3
	// Shrinking databases is suggested if they have at least 1/worthShrinking of the missing space.
	worthShrinking = 10
)

// describe gives sizes and blames no database, because something else may have filled the disk.
func (g *spaceGuard) describe(ctx context.Context, short []string, all []admin.DatabaseUsage) health.Condition {
	c := health.Fail(healthcode.DatabasesReadOnly, g.self, nil).Say("Applications' databases are read-only: disk space is low.").
		Because(short...)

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
			c = c.Because(g.describeDisk(name, d, databaseBytes, own))
		}
	}

	for i, d := range all {
		size := fmt.Sprintf("database %s has %s", d.Name, bytesize.Format(d.Bytes))
		switch {
		case g.filled[d.Name] != "":
			c = c.Because(fmt.Sprintf("%s, and was active while PostgreSQL's %s kept growing, so its "+
				"connections are refused", size, g.filled[d.Name]))
		case slices.Contains(g.refused, d.Name):
			c = c.Because(size + ", and kept growing, so its connections are refused")
		case slices.Contains(g.writers, d.Name):
			c = c.Because(size + ", and was writing")
		case i < namedDatabases:
			c = c.Because(size)
		}
	}

	steps := []string{"free space on that disk, or enlarge it. Writes resume automatically"}
	if databaseBytes >= missingBytes/worthShrinking {
		steps = append(steps, "to shrink a database, use TRUNCATE or DROP TABLE in: sudo shimctl database psql NAME")
	}
	return c.Do(steps...)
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

// describeDisk says what uses a disk. The standby has the same databases, but its WAL is unknown.
func (g *spaceGuard) describeDisk(name string, d disk.State, databaseBytes int64, own *admin.OwnUsage) string {
	databases := fmt.Sprintf("on %s, applications' databases use %s, the datastore %s",
		name, bytesize.Format(databaseBytes), bytesize.Format(own.DatastoreBytes))
	rest := max(d.Total-d.Free-databaseBytes-own.DatastoreBytes, 0)
	if name != g.self {
		return fmt.Sprintf("%s, and WAL and other files %s", databases, bytesize.Format(rest))
	}

	wal := bytesize.Format(own.WALBytes)
	if own.RetainedBytes > slackBytes {
		wal += fmt.Sprintf(" (%s for the standby or a PostgreSQL upgrade)", bytesize.Format(own.RetainedBytes))
	}
	return fmt.Sprintf("%s, WAL %s, and other files %s", databases, wal, bytesize.Format(max(rest-own.WALBytes, 0)))
}
