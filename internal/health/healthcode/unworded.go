package healthcode

import (
	"fmt"

	"kineshim/internal/health"
	"kineshim/internal/health/observed"
)

// Both servers and witnesses observe these conditions.

// Failover returns the condition FailoverNotArmed, whose summary is a headline in either status.
func Failover(primary, standby string, armed bool) health.Condition {
	if armed {
		return health.Condition{Code: health.FailoverNotArmed, Status: health.OK, Summary: fmt.Sprintf(
			"%s is the primary. Automatic failover is armed: %s takes over if %[1]s fails.", primary, standby)}
	}
	return health.Fail(health.FailoverNotArmed, "", nil).Say(
		"%s is the primary. Automatic failover is NOT ARMED: if %[1]s fails, the datastore becomes unavailable.", primary)
}

// longGone is longer than a slow reboot with updates.
const longGone = 3 * reboot

// Unreachable returns the failing condition MemberUnreachable.
func Unreachable(name string, server bool) health.Condition {
	program, replace := "raftwitness", "shimctl witness replace"
	if server {
		program, replace = "kineshim", "shimctl node replace "+name
	}
	return health.Fail(MemberUnreachable, name, nil).Say("%s is unreachable.", name).
		Do(fmt.Sprintf("check the power and network of %s. If it is running, on %[1]s: systemctl status %s",
			name, program)).
		IfLasting(longGone,
			fmt.Sprintf("only if %s is permanently lost, or its log reports damaged state: %s", name, replace))
}

// UnreachableSite returns the failing condition DatastoreUnavailable of a remote witness that hears no server.
// To that witness, a lost uplink and a power cut look the same.
func UnreachableSite(witness string) health.Condition {
	site := health.Fail(health.DatastoreUnavailable, "", nil).Say("SITE UNREACHABLE: %s hears neither server.", witness).
		Because("the site has lost its uplink or its power. If it is only the uplink, two running servers "+
			"keep serving, without automatic failover").
		Do("check the site's uplink (router, modem, provider) and its power",
			fmt.Sprintf("if both work, check that the servers are running, and the network and firewall of %s", witness),
			emergencyPage)
	return site.With(SiteUnreachable, true)
}

// Disk returns the failing condition DiskTrouble.
func Disk(name string, writable bool) health.Condition {
	if writable {
		return health.Fail(DiskTrouble, name, observed.FullDisk{})
	}
	return health.Fail(DiskTrouble, name, observed.UnwritableDisk{})
}

// Settings returns the condition SettingsUnapplied, from a member's warnings about its configuration.
func Settings(name string, warnings []string) health.Condition {
	if len(warnings) == 0 {
		return health.Pass(SettingsUnapplied, name)
	}
	return health.Fail(SettingsUnapplied, name, nil).Say("Some settings of %s are not in effect.", name).Because(warnings...).
		Do(fmt.Sprintf("follow the warning about the settings of %s", name))
}
