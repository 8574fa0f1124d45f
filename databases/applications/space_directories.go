package applications

import (
	"fmt"
	"maps"
	"os"
	"slices"

	"kineshim/internal/health/healthcode"
	"kineshim/postgres/admin"
	"kineshim/postgres/pgshared"
	"kineshim/postgres/postmaster"
)

// ordinaryLogBytes is twice the size at which PostgreSQL's log is rotated. Only a flood of errors exceeds it.
const ordinaryLogBytes = 32 << 20

// directorySizes measures the directories that belong to no database, and the log's excess.
func (s *Server) directorySizes() (map[string]int64, error) {
	sizes, err := pgshared.DirectorySizes(s.Postgres.Config.DataDir)
	if info, err := os.Stat(s.Postgres.Process.LogPath()); err == nil { // an operator may have deleted it
		sizes[postmaster.LogFile] = max(0, info.Size()-ordinaryLogBytes)
	}
	return sizes, err
}

// refuseActive refuses the active databases if a directory that belongs to none of them grows on a disk
// that is short of space. Read-only sessions can still fill some, as with NOTIFY. If other programs fill
// the disk, no directory grows, and applications keep reading.
//
// growthIsExplained means that a database has just been refused for its own growth, which also wrote WAL.
func (g *spaceGuard) refuseActive(all []admin.DatabaseUsage, growthIsExplained bool) {
	if len(all) == 0 || g.lack(g.self, g.disks()[g.self]) == "" {
		return
	}
	sizes, err := g.directorySizes()
	if err != nil {
		g.warn(err)
		return
	}

	for _, directory := range slices.Sorted(maps.Keys(sizes)) {
		size := sizes[directory]
		smallest, known := g.smallestDirectories[directory]
		hasGrown := known && size > smallest+slackBytes
		if hasGrown && !growthIsExplained {
			g.refuseFor(directory, all)
		}

		// A database that becomes active later isn't to blame for this growth.
		if !known || hasGrown || size < smallest {
			g.smallestDirectories[directory] = size
		}
	}
}

// refuseFor refuses the databases that may be filling a directory.
func (g *spaceGuard) refuseFor(directory string, all []admin.DatabaseUsage) {
	for _, d := range all {
		mayFill := d.Active
		if directory == pgshared.WALDirectory { // Kubernetes and vacuums fill it too
			mayFill = d.HasWritten
		}
		if !mayFill || slices.Contains(g.refused, d.Name) {
			continue
		}

		g.refused = append(g.refused, d.Name)
		g.filled[d.Name] = directory
		g.log.Warn("disk space is low, and a directory keeps growing: refusing an active database",
			"database", d.Name, "directory", directory)
		g.record(healthcode.DatabaseDisconnected, fmt.Sprintf(
			"kineshim refused database %s: disk space was low, and it was active while %s kept growing", d.Name, directory))
	}
}
