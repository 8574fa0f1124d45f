package words

import (
	"cmp"
	"fmt"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/observed"
	"kineshim/internal/process/service"
)

const (
	newCluster   = "kineshim init --from creates a new cluster from it"
	templatePage = "(docs/recover/emergency.md#a-template-is-damaged)"
)

// withRepair adds the ways to get good data again. Those that lose writes come last. An alarm holds three
// of them.
func withRepair(c health.Condition, r observed.Repair) health.Condition {
	switch r.Plan {
	case observed.ReturnIntactPrimary:
		return c.Do(fmt.Sprintf("bring %s back, because the copy on %s is damaged", r.Primary, r.Standby),
			retest(r.Retest, r.Standby)).OrElse(lastResortStep(r.LastResort))
	case observed.ClonesWereDamaged:
		return c.Do(fmt.Sprintf("two new copies on %s were damaged too, so cloning has stopped. Fix or replace its "+
			"disk, and run sudo shimctl verify, which allows another attempt", r.Standby)).
			OrElse(fmt.Sprintf("if that disk is fine, the cause is on %s: %s", r.Primary, rebuildSource(r)))
	case observed.NoIntactCopy:
		return withoutIntactCopy(c, r)
	}
	return c.Do(automaticRepair(r))
}

// automaticRepair says what a clone or a handover waits for; "" for any other plan.
func automaticRepair(r observed.Repair) string {
	p, s := r.Primary, r.Standby
	retry := ": " + r.Err + ". Fix that, and run sudo shimctl verify to retry at once"

	switch r.Plan {
	case observed.AwaitClone:
		return fmt.Sprintf("wait: the damaged data on %s is replaced automatically by a copy from %s", s, p)
	case observed.CloneLacksSpace:
		return fmt.Sprintf("free some space on %s, and its damaged data is replaced automatically (%s)", s, r.Err)
	case observed.CloneFailed:
		return s + " could not copy the data from " + p + retry
	case observed.SourceReindexFailed:
		return p + " must first rebuild the indexes of what is damaged on " + s + retry
	case observed.SourceUnverified:
		return p + " must pass a scrub before its data replaces the copy on " + s + retry
	case observed.CloneRejoinFailed:
		return fixRejoin(s, r.Err)

	case observed.AwaitHandover:
		return fmt.Sprintf("wait: %s has a better copy, and takes over automatically to replace the one on %s", s, p)
	case observed.HandoverNeedsWitness:
		return fmt.Sprintf("bring the witness back: %s has a better copy, but can't take over without it. "+
			"Don't restart %s meanwhile: it may not serve again", s, p)
	case observed.HandoverAtLimit:
		return fmt.Sprintf("run sudo shimctl promote %s, which has a better copy. %s hands over automatically "+
			"only once a day for damage in applications' databases", s, p)
	case observed.HandoverPaused:
		return fmt.Sprintf("%s has a better copy than %s, and takes over after shimctl resume", s, p)
	}
	return ""
}

// rebuildSource is for a primary whose copy may be damaged, although it passes its checks.
func rebuildSource(r observed.Repair) string {
	switch r.Rebuild {
	case observed.RecreateTemplate:
		return "create the template again " + templatePage
	case observed.RestoreDatabases:
		return restoreDatabases(r.Databases)
	case observed.RestoreKeys:
		return restoreKeys(r.Primary)
	}
	return "use the backup. " + newCluster
}

func withoutIntactCopy(c health.Condition, r observed.Repair) health.Condition {
	var bringBack string
	if r.StandbyCopy == observed.CopyUnreachable {
		bringBack = fmt.Sprintf("bring %s back: its copy may be intact", r.Standby)
	}
	lossless := health.Union([]string{bringBack, retest(r.Retest, r.Primary)})
	c = c.Do(strings.Join(lossless, "; "))

	switch {
	case r.Rebuild == observed.RecreateTemplate:
		return c.Do(fmt.Sprintf("only a template database is damaged on %s: create it again %s",
			r.Primary, templatePage))
	case r.Rebuild == observed.RestoreDatabases:
		return c.Do(applicationRepair(r)...)
	case r.StandbyCopy == observed.CopyUnreachable:
		return c.OrElse(lossyChoices(r)...)
	}
	return c.Do(lossyChoices(r)...)
}

func retest(kind observed.Retest, server string) string {
	switch kind {
	case observed.RepeatCheck:
		return fmt.Sprintf("if the fault on %s may have passed, as with a loose cable, run sudo shimctl verify, "+
			"which repeats the check", server)
	case observed.ScrubAgain:
		return fmt.Sprintf("no check can repeat this finding, so once its cause is gone, let a new "+
			"scrub replace it: on %s, sudo shimctl serve --accept-loss", server)
	}
	return ""
}

func applicationRepair(r observed.Repair) []string {
	otherwise := "otherwise drop the damaged table, or " + restoreDatabases(r.Databases)
	if r.StandbyMayHaveTables { // WAL would carry either of those to the good copy
		otherwise = "a table that is damaged on only one server can be dumped on the other, so do that " +
			"first (docs/recover/emergency.md#the-servers-have-different-damaged-tables); " + otherwise
	}
	return []string{
		fmt.Sprintf("only applications' databases are damaged on %s. If the finding names an index, REINDEX it as "+
			"the application's user. Then run sudo shimctl verify", r.Primary),
		otherwise,
	}
}

func restoreDatabases(names []string) string {
	var commands []string
	for _, name := range names {
		quoted := service.ShellQuote(cmp.Or(name, "NAME"))
		commands = append(commands, "sudo shimctl backup restore --database "+quoted+" --no-undo")
	}
	return fmt.Sprintf("restore the database's last dump (%s)", strings.Join(commands, "; "))
}

func restoreKeys(primary string) string {
	return "stop k3s, and on " + primary + " run shimctl backup restore, which replaces the table of keys"
}

// lossyChoices are for a primary whose own databases are damaged. Each may lose writes.
func lossyChoices(r observed.Repair) (steps []string) {
	force := forceInstead(r.LastResort)
	backup := "or use the backup: "
	switch r.StandbyCopy {
	case observed.CopyUnreachable:
		steps = append(steps, fmt.Sprintf("if %s is back and doesn't take over, %s", r.Standby, force))
	case observed.CopyComplete:
		steps = append(steps,
			fmt.Sprintf("to use the copy on %s, which can't take over by itself: %s", r.Standby, force))
	case observed.CopyDamaged:
		backup = "both copies are damaged, so use the backup: "
	case observed.CopyIncomplete:
		backup = r.Standby + " has no complete copy, so use the backup: "
	}

	switch r.Rebuild {
	case observed.RestoreKeys:
		return append(steps,
			backup+restoreKeys(r.Primary)+". Don't restart kineshim there first: it may not serve again")
	case observed.RebuildCluster:
		return append(steps, backup+newCluster)
	}
	return append(steps, fmt.Sprintf("%s%s. Last resort, to keep this cluster: stop k3s, and on %s run shimctl serve "+
		"--accept-loss, which serves the keys that are still readable (first shows what would be lost). "+
		"Then run shimctl backup restore --no-undo --at TIME, with a time before that", backup, newCluster, r.Primary))
}
