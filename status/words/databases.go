package words

import "kineshim/internal/health/healthcode"

var databasesWords = table{
	entries:   databasesEntries,
	sentences: []sentence{},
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
