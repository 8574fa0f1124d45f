package health

import "fmt"

// Both servers and witnesses observe these conditions.

// Failover returns the condition FailoverNotArmed, whose summary is a headline in either status.
func Failover(primary, standby string, armed bool) Condition {
	if armed {
		return Condition{Code: FailoverNotArmed, Status: OK, Summary: fmt.Sprintf(
			"%s is the primary. Automatic failover is armed: %s takes over if %[1]s fails.", primary, standby)}
	}
	return Fail(FailoverNotArmed, "",
		"%s is the primary. Automatic failover is NOT ARMED: if %[1]s fails, the datastore becomes unavailable.", primary)
}

// longGone is longer than a slow reboot with updates.
const longGone = 3 * reboot

// Unreachable returns the failing condition MemberUnreachable.
func Unreachable(name string, server bool) Condition {
	program, replace := "raftwitness", "shimctl witness replace"
	if server {
		program, replace = "kineshim", "shimctl node replace "+name
	}
	return Fail(MemberUnreachable, name, "%s is unreachable.", name).
		Do(fmt.Sprintf("check the power and network of %s. If it is running, on %[1]s: systemctl status %s",
			name, program)).
		IfLasting(longGone,
			fmt.Sprintf("only if %s is permanently lost, or its log reports damaged state: %s", name, replace))
}

// UnreachableSite returns the failing condition DatastoreUnavailable of a remote witness that hears no server.
// To that witness, a lost uplink and a power cut look the same.
func UnreachableSite(witness string) Condition {
	site := Fail(DatastoreUnavailable, "", "SITE UNREACHABLE: %s hears neither server.", witness).
		Because("the site has lost its uplink or its power. If it is only the uplink, two running servers "+
			"keep serving, without automatic failover").
		Do("check the site's uplink (router, modem, provider) and its power",
			fmt.Sprintf("if both work, check that the servers are running, and the network and firewall of %s", witness),
			emergencyPage)
	site.SiteUnreachable = true
	return site
}

// Disk returns the failing condition DiskTrouble.
func Disk(name string, writable bool) Condition {
	if writable {
		return Fail(DiskTrouble, name, "The disk of %s is nearly full.", name).Do(fmt.Sprintf(
			"free space on the disk of %s: df and df -i there show whether it is low on bytes or inodes", name))
	}
	return Fail(DiskTrouble, name, "The disk of %s is not writable.", name).Do(fmt.Sprintf(
		"check the disk of %s with dmesg: is it read-only, failing, or an unreachable network disk?", name))
}

// Settings returns the condition SettingsUnapplied, from a member's warnings about its configuration.
func Settings(name string, warnings []string) Condition {
	if len(warnings) == 0 {
		return Pass(SettingsUnapplied, name)
	}
	return Fail(SettingsUnapplied, name, "Some settings of %s are not in effect.", name).Because(warnings...).
		Do(fmt.Sprintf("follow the warning about the settings of %s", name))
}
