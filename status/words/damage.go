package words

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/timespan"
)

var damageWords = table{
	entries: damageEntries,
	sentences: []sentence{
		on(damagedData), on(repairedData), on(dataSetAside), on(unverifiedData), on(uncheckedData),
	},
}

var damageEntries = entries{
	healthcode.DataUnverified: {
		Meaning: "A server's copy has not passed a scrub for over two days.",
		Remedy:  "Run [`sudo shimctl verify`](../operate/operations.md#verify-the-data), which shows why.",
	},
	healthcode.DataDamaged: {
		Meaning: "A server's copy of the data is damaged. It is [replaced " +
			"automatically](../understand/failures.md#damaged-data).",
		Remedy: "Check the disk that is named. " +
			"See also [if no intact copy is available](emergency.md#no-intact-copy-is-available).",
	},
	healthcode.WritesLost: {
		Meaning: "A server took over with less data than the other one, which has saved the difference. " +
			"On a former primary, that is normal after a power cut.",
		Remedy: "[Recover or discard the saved writes](emergency.md#writes-were-lost).",
	},
	healthcode.DataSetAside: {
		Meaning: "A server has kept its old data directory, which may have the only good copy of an application's data.",
		Remedy:  "[Recover what you need](emergency.md#data-was-set-aside), and delete the directory.",
	},
	healthcode.DataRepaired: {
		Meaning: "Damaged data was replaced, or a finding was withdrawn, within the last week.",
		Remedy:  "Check the disk that is named, and replace it if it is failing.",
	},
}

// slowCheck is how long a repair may wait for a recheck or a scrub before the status names it.
const slowCheck = 10 * time.Minute

func damagedData(c health.Condition, p observed.DamagedData) health.Condition {
	disk := diskOrDirectory(p.Disks.Own)
	c = c.Say("The data on %s is damaged (%s).", c.Subject, disk).
		Because(fmt.Sprintf("DATA IS DAMAGED on %s (%s): %s",
			c.Subject, disk, cmp.Or(p.Finding, "see its postgres.log")))

	if server := p.Repair.SlowCheck; server != "" {
		c = c.IfLasting(slowCheck, "the repair still waits for a check of the data on "+server+": sudo shimctl verify "+
			"shows its progress or its error. If it makes no progress, the disk there is hung (dmesg)")
	}

	disks := checkDisks(c.Subject, p.Disks)
	return withRepair(c, p.Repair).Do(disks).With(healthcode.Afterwards, disks)
}

func repairedData(c health.Condition, p observed.RepairedData) health.Condition {
	what := fmt.Sprintf("Damaged data on %s was replaced by a copy from %s.", c.Subject, p.OtherServer)
	verb := "repaired"
	if p.Withdrawn {
		what, verb = fmt.Sprintf("The data on %s had failed a check, and passes it now.", c.Subject), "withdrawn"
	}
	return c.Say("%s The disk needs checking (%s).", what, diskOrDirectory(p.Disks.Own)).
		Because(fmt.Sprintf("%s %s; found: %s", verb, timespan.Minute(c.At), p.Finding)).
		Do(checkDisks(c.Subject, p.Disks))
}

func checkDisks(server string, disks observed.SuspectDisks) string {
	if disks.OtherServer == "" {
		return CheckDisk(server, disks.Own)
	}
	return fmt.Sprintf("%s. If it is healthy, check that of %s (%s): replication can spread a stale page",
		CheckDisk(server, disks.Own), disks.OtherServer, diskOrDirectory(disks.Other))
}

// CheckDisk is the advice for a server that has, or had, damaged data.
func CheckDisk(server, disk string) string {
	return fmt.Sprintf("check the disk of %s (%s) with dmesg and smartctl, and replace it if it is failing",
		server, diskOrDirectory(disk))
}

func diskOrDirectory(disk string) string { return cmp.Or(disk, "its data directory") }

func dataSetAside(c health.Condition, p observed.DataSetAside) health.Condition {
	list := strings.Join(p.Paths, ", ")
	return c.Say("%s has kept %s, which may have the only good copy of an application's data.", c.Subject, list).
		Do(fmt.Sprintf("on %s, dump what you need from %s (docs/recover/emergency.md#data-was-set-aside), "+
			"and then delete it", c.Subject, list))
}

func unverifiedData(c health.Condition, p observed.UnverifiedData) health.Condition {
	if !c.Fails() {
		return c.Say("The data on %s has not passed its first scrub yet.", c.Subject)
	}

	if p.ScrubErr != "" {
		c = c.Because(fmt.Sprintf("the data on %s is not verified: %s", c.Subject, p.ScrubErr))
	}
	if p.ScrubRemedy != "" {
		return c.Say("Some data on %s can't be verified.", c.Subject).Do(ScrubRemedy(c.Subject, p.ScrubRemedy))
	}
	return c.Say("The data on %s has not been verified for over two days.", c.Subject).Do("run sudo shimctl verify")
}

// ScrubRemedy is the advice for a scrub that can't finish without an operator.
func ScrubRemedy(server, remedy string) string {
	return fmt.Sprintf("on %s, %s. Then run sudo shimctl verify", server, remedy)
}

func uncheckedData(c health.Condition, p observed.UncheckedData) health.Condition {
	return c.Say("PostgreSQL is %s.", p.Role)
}
