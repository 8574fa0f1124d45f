package words

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

var databasesWords = table{
	entries: databasesEntries,
	sentences: []sentence{
		on(memoryKill), on(offenders), on(bulkWrite), on(missingPackages), on(extensionUpdates), on(lowSpace),
		on(outdatedIndexes),
	},
}

var databasesEntries = entries{
	healthcode.CollationChanged: {
		Meaning: "Applications' indexes don't match a server's sort order, usually after an OS upgrade.",
		Remedy:  "Upgrade both servers. The primary [rebuilds them](../operate/upgrade.md#collation-changes).",
	},
	healthcode.DatabasesReadOnly: {
		Meaning: "The primary has stopped applications' writes, because either server is low on disk space.",
		Remedy:  "[Shrink a database, or free other space](../operate/operations.md#the-disk-is-nearly-full).",
	},
	healthcode.DatabaseRefused: {
		Meaning: "An application keeps exhausting something that all databases share, so its connections are refused " +
			"for up to five minutes at a time.",
		Remedy: "[Fix the application](../reference/postgresql.md#what-databases-share).",
	},
	healthcode.DatabaseDisconnected: {
		Meaning: "In the last 24 hours, an application was disconnected, because it filled PostgreSQL's lock table or " +
			"its notification queue.",
		Remedy: "[Fix the application](../reference/postgresql.md#what-databases-share).",
	},
	healthcode.OutOfMemory: {
		Meaning: "In the last 24 hours, the kernel killed a PostgreSQL process for lack of memory.",
		Remedy:  "Fix the query, which is in `postgres.log` there, or add memory.",
	},
	healthcode.PackageMissing: {
		Meaning: "A server lacks a locale, an extension or PostgreSQL, so a database fails while it is the primary.",
		Remedy:  "Install what is named. After a locale, restart kineshim there.",
	},
	healthcode.ExtensionOutdated: {
		Meaning: "Both servers have a newer version of an extension than a database uses.",
		Remedy:  "[Update it](../operate/upgrade.md#package-updates) with the command in `shimctl status`.",
	},
}

func memoryKill(c health.Condition, p observed.MemoryKill) health.Condition {
	victim := "a PostgreSQL process"
	if p.Database != "" {
		victim = "a query in database " + p.Database
	}
	return c.Say("%s ran out of memory, and the kernel killed %s.", c.Subject, victim).
		Do(fmt.Sprintf("add memory, or fix the query. To see it, on %s: sudo grep -A1 'PID %d' %s",
			c.Subject, p.PID, p.LogPath))
}

var offenseRemedies = map[observed.SharedResource]string{
	observed.LockTable: "make the application hold fewer locks at a time. If it needs them all, raise " +
		"max_locks_per_transaction in postgres.settings",
	observed.PredicateLockTable: "make the application's serializable transactions smaller, or raise " +
		"max_pred_locks_per_transaction in postgres.settings",
	observed.NotifyQueue: "make the application read from its LISTEN connections, " +
		"and keep long transactions out of them",
}

func offenders(c health.Condition, p observed.Offenders) health.Condition {
	consequence := "was disconnected"
	if c.Code == healthcode.DatabaseRefused {
		consequence = "is refused after each repeat"
	}

	var summaries []string
	for _, o := range p.Databases {
		deed := fmt.Sprintf("%s filled PostgreSQL's %s", o.Database, o.Filled)
		summaries = append(summaries, fmt.Sprintf("Database %s, and %s.", deed, consequence))

		detail := fmt.Sprintf("database %s at %s UTC", deed, o.At.UTC().Format(time.DateTime))
		if o.Refusal > 0 {
			detail += fmt.Sprintf(" (%d times in a row), and was refused for %v", o.Count, o.Refusal)
		}
		c = c.Because(detail).Do(offenseRemedies[o.Filled])
	}
	return c.Say("%s", cmp.Or(strings.Join(summaries, " "), "A database "+consequence+"."))
}

func bulkWrite(c health.Condition, p observed.BulkWrite) health.Condition {
	return c.Say("An application writes faster than the standby can store.").
		Because(fmt.Sprintf("the standby lacks %s of WAL, while session %d runs %s in database %s",
			bytesize.Format(p.BacklogBytes), p.PID, p.Command, p.Database)).
		Do("let that statement finish. In the future, split it into batches of a few megabytes")
}

func missingPackages(c health.Condition, p observed.MissingPackages) health.Condition {
	for _, text := range p.Errors {
		c = c.Because(c.Subject + ": " + text)
	}
	for _, l := range p.Locales {
		c = c.Because(fmt.Sprintf("%s: database %s: %s Install that locale, and restart kineshim",
			c.Subject, l.Database, l.What))
	}
	for _, l := range p.Libraries {
		c = c.Because(fmt.Sprintf("%s: database %s: PostgreSQL can't load the library %s, and runs without it. "+
			"Reinstall its package, and restart kineshim", c.Subject, l.Database, l.What))
	}
	return c.Say("%s lacks a locale or an extension that a database needs.", c.Subject).
		Do("on " + c.Subject + ", install what is missing. Until then, that database fails while it is the primary")
}

func extensionUpdates(c health.Condition, p observed.ExtensionUpdates) health.Condition {
	for _, database := range slices.Sorted(maps.Keys(p.ByDatabase)) {
		updates := p.ByDatabase[database]
		command := "sudo shimctl database create " + database + " --extension " + strings.Join(updates, ",")
		c = c.Because("database " + database + ": both servers have " + strings.Join(updates, ", ")).
			Do("after any pending restart, update it, which keeps the data: " + command)
	}
	return c.Say("An extension can be updated. Some applications don't start until it is.")
}

// lowSpace gives sizes and blames no database, because something else may have filled the disk.
func lowSpace(c health.Condition, p observed.LowSpace) health.Condition {
	var servers []string
	for _, s := range p.Shortages {
		servers = append(servers, s.Server)
		c = c.Because(s.Server + " has " + s.Lack)
	}
	for _, d := range p.Disks {
		c = c.Because(diskUse(d))
	}
	for _, d := range p.Databases {
		c = c.Because(databaseSize(d))
	}

	where := cmp.Or(strings.Join(servers, " and "), c.Subject)
	c = c.Say("Applications' databases are read-only: disk space is low.").
		Do("free space on the disk of " + where + ", or enlarge it. Writes resume automatically")
	if p.WorthShrinking {
		c = c.Do("to shrink a database, use TRUNCATE or DROP TABLE in: sudo shimctl database psql NAME")
	}
	return c
}

func diskUse(d observed.DiskUse) string {
	databases := fmt.Sprintf("on %s, applications' databases use %s, the datastore %s",
		d.Server, bytesize.Format(d.DatabaseBytes), bytesize.Format(d.DatastoreBytes))
	if d.WALBytes == 0 {
		return fmt.Sprintf("%s, and WAL and other files %s", databases, bytesize.Format(d.OtherBytes))
	}

	wal := bytesize.Format(d.WALBytes)
	if d.RetainedBytes > 0 {
		wal += fmt.Sprintf(" (%s for the standby or a PostgreSQL upgrade)", bytesize.Format(d.RetainedBytes))
	}
	return fmt.Sprintf("%s, WAL %s, and other files %s", databases, wal, bytesize.Format(d.OtherBytes))
}

func databaseSize(d observed.DatabaseSize) string {
	size := fmt.Sprintf("database %s has %s", d.Name, bytesize.Format(d.Bytes))
	switch {
	case d.Filled != "":
		return size + ", and was active while PostgreSQL's " + d.Filled + " kept growing, so its connections are refused"
	case d.Refused:
		return size + ", and kept growing, so its connections are refused"
	case d.WasWriting:
		return size + ", and was writing"
	}
	return size
}

func outdatedIndexes(c health.Condition, p observed.OutdatedIndexes) health.Condition {
	c = c.Say("Applications' indexes don't match the sort order on %s.", c.Subject)
	for _, d := range p.Databases {
		effect, remedy := reindexing(c.Subject, d)
		c = c.Because(c.Subject + ": database " + d.Database + ": " + effect).Do(remedy)
	}

	if len(c.Remedy) > 0 {
		return c
	}
	return c.Wait("wait: the indexes are being rebuilt",
		"a large index takes a long time. If the progress doesn't change, check the primary's disk and load",
		strings.Join(c.Details, "\n"))
}

// reindexing returns no remedy if waiting is enough.
func reindexing(server string, d observed.Reindexing) (effect, remedy string) {
	untilDone := " until the rebuild ends (" + cmp.Or(d.Progress, "waiting to start") + ")"

	switch d.Stage {
	case observed.ReindexOnPrimary:
		return "the primary has not finished rebuilding them", ""
	case observed.ReindexAfterTakeover:
		return "if " + server + " takes over, it must rebuild them",
			"install the same OS release on both servers. The primary rebuilds the indexes automatically"
	case observed.ReindexWhileServing:
		return "queries may miss rows" + untilDone, ""
	case observed.ReindexWhileRefusing:
		return "sessions are refused" + untilDone, ""
	}

	remedy = "fix the cause of that error"
	if d.NoSpace {
		remedy = "free disk space on " + server
	}
	return "queries may miss rows, because the rebuild has failed: " + d.Err,
		cmp.Or(d.Remedy, remedy) + ". The rebuild is repeated automatically"
}
