package words

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"kineshim/internal/bytesize"
	"kineshim/internal/cli/abridge"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/process/service"
)

var volumesWords = table{
	entries: volumesEntries,
	sentences: []sentence{
		on(failedVolumeBackups), on(failedVolumeUpkeep), on(staleVolumes), on(setAside), on(restoreObstacles),
	},
}

var volumesEntries = entries{
	healthcode.VolumeBackupFailed: {
		Meaning: "The last backup of a [volume](../set-up/volumes.md) has failed, or restic is missing.",
		Remedy:  "Fix the error that is named, and run `sudo shimctl volumes backup` on that server.",
	},
	healthcode.VolumeBackupOld: {
		Meaning: "A volume's backup is two hours overdue, which by default means three hours old. A first upload can " +
			"take that long. Or an interrupted move or restore has left a claim without its PersistentVolume.",
		Remedy: "Run `sudo shimctl volumes backup` on its server. If that is lost, restore the volume. " +
			"Repeat an interrupted command.",
	},
	healthcode.VolumeCheckFailed: {
		Meaning: "The nightly check or pruning of the volumes' backups has failed, or is overdue.",
		Remedy: "Fix the error that is named, and run `sudo shimctl volumes check` on the primary. If data is damaged, " +
			"[repair or replace the repository](../reference/backup-format.md#volumes).",
	},
	healthcode.VolumeRestoreUnready: {
		Meaning: "A server lacks the free space, the storage directory or restic to restore the other server's volumes.",
		Remedy:  "On that server, free or add space, add the directory to `/etc/kineshim-volumes.conf`, or install restic.",
	},
	healthcode.VolumeSetAside: {
		Meaning: "A restore or move has left a volume's replaced files, or an unfinished download. Replaced files may " +
			"be the only copy of changes that came after the backup.",
		Remedy: "`sudo shimctl volumes` on that server lists the directories. Copy what you need, and delete them.",
	},
}

const (
	// maxVolumesListed limits the volumes in a condition.
	maxVolumesListed = 5
	// maxCommandBytes keeps a command within a line of the health report. A truncated path would
	// name another directory.
	maxCommandBytes = 700
)

func fewVolumes(items []string) []string { return abridge.List(items, maxVolumesListed+1) }

func aboutClaims(claims []string, text string) string { return someOf(claims) + ": " + text }

func failedVolumeBackups(c health.Condition, p observed.FailedVolumeBackups) health.Condition {
	var failures []string
	for _, f := range p.Claims {
		failures = append(failures, aboutClaims(f.Claims, f.Err))
	}
	return c.Say("%s can't back up all of its volumes.", p.Server).Because(p.ResticErr).Because(fewVolumes(failures)...).
		Do("Fix the cause, and retry on " + p.Server + ": sudo shimctl volumes backup")
}

func failedVolumeUpkeep(c health.Condition, p observed.FailedVolumeUpkeep) health.Condition {
	return c.Say("The volumes' backups can't be checked and pruned.").
		Because(cmp.Or(p.Err, "That has not finished for three days. A running backup prevents it.")).
		Do("Fix the cause, and retry on the primary: sudo shimctl volumes check")
}

func staleVolumes(c health.Condition, p observed.StaleVolumes) health.Condition {
	var details, remedies []string
	for _, u := range p.Unbound {
		details = append(details, u.Claim+" has lost its PersistentVolume")
		remedies = append(remedies, rebindRemedy(u))
	}
	for _, o := range p.Old {
		last := "has no backup yet"
		if !o.At.IsZero() {
			last = "was last backed up at " + o.At.Format(time.RFC3339)
		}
		details = append(details, o.Claim+" on "+o.Server+" "+last)
	}

	c = c.Say("There is no recent backup of %d of the volumes.", len(details)).
		Because(fewVolumes(details)...).Do(fewVolumes(remedies)...)
	if len(p.Old) == 0 {
		return c
	}
	return c.Do("On the volume's server: sudo shimctl volumes backup").
		OrElse("If that server is lost, on the other one: sudo shimctl volumes restore NAMESPACE/CLAIM. " +
			"That loses the changes since the backup")
}

func rebindRemedy(u observed.UnboundClaim) string {
	repeat := fmt.Sprintf("Unless it is still running, repeat sudo shimctl volumes %s %s on %s",
		u.Operation, u.Claim, u.Server)

	switch u.Operation {
	case "":
		return fmt.Sprintf("Recreate the PersistentVolume of %s, if its files still exist. "+
			"Otherwise recreate the claim, and run sudo shimctl volumes restore %[1]s", u.Claim)
	case "move":
		return repeat + ". If " + u.Server + " is down, run it on the other server. " +
			"Only if it says to, restore the volume: that loses its latest changes"
	}
	return repeat + ", with the same options"
}

func setAside(c health.Condition, p observed.SetAside) health.Condition {
	for _, l := range p.Directories[:min(len(p.Directories), maxVolumesListed)] {
		content, remedy := Leftover(p.Server, l)
		c = c.Because(fmt.Sprintf("%q has %s", l.Path, content)).Do(remedy)
	}
	if len(p.Directories) > maxVolumesListed {
		c = c.Do(fmt.Sprintf("To list all %d, run on %s: sudo shimctl volumes", len(p.Directories), p.Server))
	}
	return c.Say("%s has directories that a restore or move has set aside.", p.Server)
}

// Leftover says what a directory on a server has, and when and how to delete it.
func Leftover(server string, l observed.Leftover) (content, remedy string) {
	claim := cmp.Or(l.Claim, "a deleted claim")
	var first string
	switch {
	case l.Download:
		content = "an unfinished download of " + claim
		first = "Repeat the restore or move. If you no longer need its download,"
	case l.Moved:
		content = "the old copy of " + claim + " from a move"
		first = "The move has lost nothing. Once the application works and is backed up,"
	default:
		content = "replaced files of " + claim
		first = "The replaced files may be the only copy of newer changes. Copy what you need, and then"
	}

	command := "sudo rm -rf --one-file-system " + service.ShellQuote(l.Path)
	unprintable := func(r rune) bool { return !unicode.IsGraphic(r) || r == unicode.ReplacementChar }
	if len(command) > maxCommandBytes || strings.ContainsFunc(command, unprintable) {
		return content, fmt.Sprintf("%s delete this directory on %s: %q", first, server, l.Path)
	}
	return content, fmt.Sprintf("%s run on %s: %s", first, server, command)
}

func restoreObstacles(c health.Condition, p observed.RestoreObstacles) health.Condition {
	if len(p.NoRestic.Claims) > 0 {
		c = c.Because(aboutClaims(p.NoRestic.Claims, p.NoRestic.Err)).Do("Install restic on " + p.Server)
	}
	for _, u := range p.Unreadable {
		c = c.Because(aboutClaims(u.Claims, u.Err)).Do("Check that disk on " + p.Server + " with dmesg and findmnt")
	}
	for _, f := range p.Full {
		c = c.Because(aboutClaims(f.Claims, fullStorage(f))).Do(fmt.Sprintf(
			"Free or add space for %q on %s. Until then, only the applications that fit can be restored",
			f.Path, p.Server))
	}
	for _, parent := range slices.Sorted(maps.Keys(p.NotAllowed)) {
		why := fmt.Sprintf("%q isn't a storage directory on %s", parent, p.Server)
		c = c.Because(aboutClaims(p.NotAllowed[parent], why)).Because(p.Warnings...).
			Do(fmt.Sprintf("Add this line to %s on %s: %s", p.AllowedFile, p.Server, parent))
	}
	return c.Say("%s couldn't restore all of the other server's volumes.", p.Server)
}

func fullStorage(f observed.FullStorage) string {
	if f.Files > 0 {
		return fmt.Sprintf("%q has too few free inodes for %d files", f.Path, f.Files)
	}

	text := fmt.Sprintf("%q needs %s and a reserve of %s, but has %s free",
		f.Path, bytesize.Format(f.NeedBytes), bytesize.Format(f.ReserveBytes), bytesize.Format(f.FreeBytes))
	if f.HoleBytes > 0 {
		text += "; restic 0.17 or newer would save " + bytesize.Format(f.HoleBytes) + " in sparse files"
	}
	return text
}
