package words

import (
	"fmt"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

var membersWords = table{
	entries:   membersEntries,
	sentences: []sentence{on(fullDisk), on(unwritableDisk)},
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
		Remedy:  "[Free some space](../operate/operations.md#the-disk-is-nearly-full), or look for errors in `dmesg`.",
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

func fullDisk(c health.Condition, _ observed.FullDisk) health.Condition {
	return c.Say("The disk of %s is nearly full.", c.Subject).Do(fmt.Sprintf(
		"free space on the disk of %s: df and df -i there show whether it is low on bytes or inodes", c.Subject))
}

func unwritableDisk(c health.Condition, _ observed.UnwritableDisk) health.Condition {
	return c.Say("The disk of %s is not writable.", c.Subject).Do(fmt.Sprintf(
		"check the disk of %s with dmesg: is it read-only, failing, or an unreachable network disk?", c.Subject))
}
