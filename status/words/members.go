package words

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

var membersWords = table{
	entries: membersEntries,
	sentences: []sentence{
		on(fullDisk), on(unwritableDisk), on(witnessDisk), on(overdueCertificates), on(overdueWitnessCertificate),
		on(unappliedSettings), on(overdueChecks),

		on(unreachableMember), on(cutLink), on(shutDownServer), on(voidServer), on(outOfCluster), on(bothOutOfCluster),
		on(witnessOutOfCluster), on(notJoined), on(refusedMember), on(outdatedMember), on(refusedVersion),
	},
}

var membersEntries = entries{
	healthcode.MemberExcluded: {
		Meaning: "A member was wiped, restored, copied or replaced, has not joined yet, or its certificate is refused.",
		Remedy: "If a certificate has expired, check the [clocks](../operate/security.md#wrong-clocks) first. Otherwise " +
			"[re-enroll the member](../operate/replace.md); see also [this server is out of the " +
			"cluster](emergency.md#this-server-is-out-of-the-cluster).",
	},
	healthcode.MemberOutdated: {
		Meaning: "A server runs a release before 0.7.0, or a member was downgraded after `upgrade-finish`.",
		Remedy:  "[Upgrade it](../operate/upgrade.md#a-server-was-left-behind). It keeps its data.",
	},
	healthcode.MemberUnreachable: {
		Meaning: "A member is down, a firewall blocks it, or it has a " +
			"[new address](../operate/maintenance.md#change-ip-addresses).",
		Remedy: "Check its machine, its service and the [ports](../start/requirements.md#ports).",
	},
	healthcode.DiskTrouble: {
		Meaning: "A member's disk is nearly full, or not writable.",
		Remedy: "[Free some space](../operate/operations.md#the-disk-is-nearly-full), or look for errors in `dmesg`. " +
			"On a server, `sudo shimctl status usage` shows what fills the datastore.",
	},
	healthcode.AgentStalled: {
		Meaning: "kineshim has made no decision for ten seconds, so this server's view of the cluster is out of date.",
		Remedy:  "Check the machine's load and its disk. systemd's watchdog restarts a hung service.",
	},
	healthcode.CertificateExpiring: {
		Meaning: "A certificate expires soon, and was not renewed.",
		Remedy:  "Replace those that you supplied yourself. For the others, the member's log says why the renewal fails.",
	},
	healthcode.SettingsUnapplied: {
		Meaning: "A member's configuration file or [cluster settings](../reference/configuration.md#cluster-settings) " +
			"aren't in effect.",
		Remedy: "Correct the key that is named, or restart the member if the warning asks for that.",
	},
	healthcode.VoterVolatile: {
		Meaning: "A member's data directory doesn't survive a reboot. The member would then have to be replaced.",
		Remedy:  "Move `data_dir` to a persistent file system.",
	},
	healthcode.AlarmsFailing: {
		Meaning: "A member's last delivery on an alarm channel failed.",
		Remedy:  "See [when a channel fails](../set-up/alarms.md#when-a-channel-fails).",
	},
	healthcode.CheckUnknown: {
		Meaning: "A check has had no result for a long time, so a problem may go unnoticed.",
		Remedy:  "Look up the code that is named, and read the log of that member.",
	},
	healthcode.PartLeftOut: {
		Meaning: "An optional part of kineshim, such as backups, keeps crashing, so that server " +
			"[runs without it](#a-part-is-left-out).",
		Remedy: "Report the bug with `sudo shimctl report`, and undo the change that has triggered it.",
	},
}

func fullDisk(c health.Condition, p observed.FullDisk) health.Condition {
	return lowOnSpace(c, p.Reason, ". For what fills the datastore: sudo shimctl status usage")
}

// lowOnSpace adds hint to the remedy.
func lowOnSpace(c health.Condition, reason, hint string) health.Condition {
	return c.Say("The disk of %s is nearly full.", c.Subject).Because(c.Subject + ": " + reason).Do(fmt.Sprintf(
		"free space on the disk of %s: df and df -i there show whether it is low on bytes or inodes%s", c.Subject, hint))
}

func unwritableDisk(c health.Condition, p observed.UnwritableDisk) health.Condition {
	return c.Say("The disk of %s is not writable.", c.Subject).Because(c.Subject + ": " + p.Reason).Do(fmt.Sprintf(
		"check the disk of %s with dmesg: is it read-only, failing, or an unreachable network disk?", c.Subject))
}

func witnessDisk(c health.Condition, p observed.WitnessDisk) health.Condition {
	const effect = ". A witness that can't write doesn't vote"

	switch {
	case !c.Fails():
		return c.Say("Its free space can't be read.")
	case p.ReadOnly:
		return unwritableDisk(c, observed.UnwritableDisk{Reason: "its disk is read-only" + effect}).
			Do("an SD card that does this is worn out: install a new one, and run shimctl witness replace")
	}
	free := fmt.Sprintf("%s and %d inodes are free", bytesize.Format(p.FreeBytes), p.FreeInodes)
	return lowOnSpace(c, free+effect, "")
}

func overdueCertificates(c health.Condition, p observed.OverdueCertificates) health.Condition {
	for _, name := range slices.Sorted(maps.Keys(p.Ends)) {
		c = c.Because(fmt.Sprintf("%s: the certificate %q expires on %s and was not renewed", c.Subject, name,
			p.Ends[name].UTC().Format(time.DateTime)))
	}
	return c.Say("A certificate of %s expires soon.", c.Subject).
		Do(fmt.Sprintf("on %s, replace the files of certificates that you supplied yourself. The others are "+
			"renewed by kineshim, whose log says why that fails: journalctl -u kineshim", c.Subject))
}

func overdueWitnessCertificate(c health.Condition, p observed.OverdueWitnessCertificate) health.Condition {
	name, ends := c.Subject, p.Ends.UTC().Format(time.DateTime)
	if p.Expired {
		return c.Say("The certificate of %s has expired.", name).
			Because(fmt.Sprintf("%s: its certificate expired on %s", name, ends)).
			Do(fmt.Sprintf("check the clock of %s. If it is right, run shimctl witness replace on the primary", name))
	}
	return c.Say("The certificate of %s expires soon.", name).
		Because(fmt.Sprintf("%s: its certificate expires on %s and was not renewed", name, ends)).
		Do(fmt.Sprintf("read raftwitness's log on %s, which says why the renewal fails: journalctl -u raftwitness", name))
}

func unappliedSettings(c health.Condition, p observed.UnappliedSettings) health.Condition {
	return c.Say("Some settings of %s are not in effect.", c.Subject).Because(p.Warnings...).
		Do("follow the warning about the settings of " + c.Subject)
}

func overdueChecks(c health.Condition, p observed.OverdueChecks) health.Condition {
	for _, check := range p.Checks {
		c = c.Because(Doubts(health.Report{check})...)
	}
	return c.Say("A check has no result.").Do("run shimctl doctor on both servers, and read the members' logs")
}
