package words

import "kineshim/internal/health/healthcode"

var backupWords = table{
	entries:   backupEntries,
	sentences: []sentence{},
}

var backupEntries = entries{
	healthcode.BackupBehind: {
		Meaning: "Changes have not been stored for over ten minutes, or the backup has no key.",
		Remedy:  "Fix the error that is named, and run `sudo shimctl backup verify`.",
	},
	healthcode.BackupDamaged: {
		Meaning: "A verification has found a missing or wrong object. A new full backup replaces it.",
		Remedy:  "Check the destination, and run `sudo shimctl backup verify`.",
	},
	healthcode.BackupDiverged: {
		Meaning: "The servers were rolled back, and lack writes that the backup has. It continues in a new history.",
		Remedy:  "[Restore the history that you want](restore.md#after-a-rollback-of-both-servers).",
	},
	healthcode.BackupUnverified: {
		Meaning: "The backup has not been verified for over two days, or a missing package keeps it from that.",
		Remedy:  "Run `sudo shimctl backup verify`, which shows why.",
	},
	healthcode.BackupDumpFailing: {
		Meaning: "An application database can't be dumped.",
		Remedy:  "Fix the error that is named, and run `sudo shimctl backup now`.",
	},
	healthcode.BackupDumpUnusable: {
		Meaning: "The dump of an application database can't be restored, or only without some indexes or constraints. " +
			"Its last good dump is kept.",
		Remedy: "`sudo shimctl backup verify` names the objects. Correct them in the database, and run it again.",
	},
	healthcode.BackupDumpBlocking: {
		Meaning: "Three scheduled dumps in a row have yielded to an application's schema changes, so the next one " +
			"keeps its locks. Such a change then waits, and blocks its table.",
		Remedy: "Let that dump finish before you update the application.",
	},
	healthcode.BackupConfigFailing: {
		Meaning: "The cluster's configuration can't be read or stored.",
		Remedy:  "Fix the error that is named, and run `sudo shimctl backup now`.",
	},
	healthcode.BackupIncomplete: {
		Meaning: "The backup lacks something that a recovery needs, such as k3s's token.",
		Remedy:  "Run `sudo shimctl backup setup` again.",
	},
	healthcode.BackupOneServer: {
		Meaning: "Only one server can write to the destination.",
		Remedy:  "Check the mount, the credentials and the network on the other one.",
	},
	healthcode.RecoveryIncomplete: {
		Meaning: "`kineshim init --from` has not restored everything yet.",
		Remedy:  "The warning says what is left, and how to finish or skip it.",
	},
}
