package words

import (
	"cmp"
	"fmt"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/timespan"
)

var backupWords = table{
	entries: backupEntries,
	sentences: []sentence{
		on(backupFinding), on(backupFailure), on(backupLag), on(backupWithoutKey), on(overdueVerification),
		on(pendingBackup), on(unusableDumps), on(blockingDumps), on(divergedBackup), on(unfinishedRecovery),
	},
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

var backupSummaries = map[health.Code]string{
	healthcode.BackupBehind:        "The backup is behind.",
	healthcode.BackupDamaged:       "The backup has failed its verification.",
	healthcode.BackupUnverified:    "The backup has not been verified for over two days.",
	healthcode.BackupConfigFailing: "The configuration is not being backed up.",
	healthcode.BackupDumpFailing:   "An application database is not being backed up.",
	healthcode.BackupDumpUnusable:  "The dump of an application database can't be fully restored.",
	healthcode.BackupIncomplete:    "The backup is incomplete.",
	healthcode.BackupOneServer:     "Only one server can make backups.",
}

// backupProblem has exactly one detail, because the backup's status and its metric count those as problems.
func backupProblem(c health.Condition, detail string) health.Condition {
	return c.Say("%s", backupSummaries[c.Code]).Because(detail).
		Do("fix the cause, and then check the backup on either server: sudo shimctl backup verify")
}

func backupFinding(c health.Condition, p observed.BackupFinding) health.Condition {
	return backupProblem(c, p.Text)
}

// backupFailure must keep the first two prefixes while a server may run 0.7.0, which removes them.
func backupFailure(c health.Condition, p observed.BackupFailure) health.Condition {
	switch c.Code {
	case healthcode.BackupConfigFailing:
		return backupProblem(c, "the configuration is not being backed up: "+p.Err)
	case healthcode.BackupDumpFailing:
		return backupProblem(c, "an application database is not being backed up: "+p.Err)
	}
	return backupProblem(c, "only one server can make backups: "+p.Server+": "+p.Err)
}

func backupLag(c health.Condition, p observed.BackupLag) health.Condition {
	why := cmp.Or(p.Err, "see the log of "+p.Server)
	return backupProblem(c, "the backup lacks the changes since "+timespan.Moment(p.Since)+": "+why)
}

func backupWithoutKey(c health.Condition, _ observed.BackupWithoutKey) health.Condition {
	return backupProblem(c, "backups have a destination but no key, so none are made: run shimctl backup setup")
}

func overdueVerification(c health.Condition, p observed.OverdueVerification) health.Condition {
	since := timespan.Moment(p.Since)
	return backupProblem(c, "the backup has not been verified since "+since+": run shimctl backup verify")
}

func pendingBackup(c health.Condition, p observed.PendingBackup) health.Condition {
	switch {
	case p.Unloaded != "":
		return c.Say("The data isn't loaded on %s.", p.Unloaded)
	case p.Err != "":
		return c.Say("The backup is retrying after an error: %s", p.Err)
	}
	return c.Say("The backup has not got that far yet.")
}

func unusableDumps(c health.Condition, p observed.UnusableDumps) health.Condition {
	var all []string
	for _, d := range p.Dumps {
		problem := cmp.Or(d.Problem, "its dump can't be fully restored: see shimctl backup verify")
		all = append(all, "the database "+d.Database+": "+problem)
	}
	return backupProblem(c, strings.Join(all, "; "))
}

func blockingDumps(c health.Condition, p observed.BlockingDumps) health.Condition {
	return c.Say(
		"The dump of %s has yielded %d times in a row, so the next one keeps its locks: schema changes wait for it.",
		strings.Join(p.Databases, ", "), p.Yields)
}

func divergedBackup(c health.Condition, p observed.DivergedBackup) health.Condition {
	const restore = "stop k3s on both servers, and run on the primary: sudo shimctl backup restore --history "
	return c.Say("The servers were rolled back, and lack writes that the backup has.").
		Because(fmt.Sprintf("the servers were rolled back before %s. The writes that they lost are kept in the "+
			"backup's history %s", timespan.Moment(p.At), p.Lost)).
		Do("to keep the present data, under revisions that no client has seen, "+restore+p.Present,
			"or, to return to the data from before the rollback, "+restore+p.Lost)
}

func unfinishedRecovery(c health.Condition, p observed.UnfinishedRecovery) health.Condition {
	const prefix = "recovery from the backup: "
	c = c.Say("The recovery from the backup is incomplete.").Do("follow the warning about the recovery")

	switch {
	case p.AwaitsPromotion:
		return c.Because(fmt.Sprintf(
			prefix+"waiting until %s is the primary. If the other server is, run: shimctl promote %[1]s", c.Subject))
	case len(p.Errors) > 0:
		for _, text := range p.Errors {
			c = c.Because(prefix + text)
		}
		return c
	case p.Database != "":
		return c.Because(prefix + "restoring the database " + p.Database)
	case p.Settings != "":
		return c.Because(prefix + "restoring the settings for " + p.Settings)
	}
	return c.Because(fmt.Sprintf(prefix+"restoring %d keys; don't start k3s yet", p.Keys))
}
