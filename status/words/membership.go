package words

import (
	"fmt"
	"time"

	"kineshim/internal/cli/witnesspipe"
	"kineshim/internal/health"
	"kineshim/internal/health/observed"
	"kineshim/internal/netio/dialfailure"
	"kineshim/internal/version"
)

// longGone is longer than a slow reboot with updates.
const longGone = 15 * time.Minute

// programOf returns a member's service, and the command that replaces the member.
func programOf(member string, witness bool) (program, replace string) {
	if witness {
		return "raftwitness", "shimctl witness replace"
	}
	return "kineshim", "shimctl node replace " + member
}

func replaceIfGone(c health.Condition, witness bool) health.Condition {
	_, replace := programOf(c.Subject, witness)
	return c.IfLasting(longGone,
		fmt.Sprintf("only if %s is permanently lost, or its log reports damaged state: %s", c.Subject, replace))
}

func failureOf(d observed.Dial) dialfailure.Failure {
	return dialfailure.Failure{Kind: dialfailure.Kind(d.Failure), Address: d.Address}
}

func unreachableMember(c health.Condition, p observed.Unreachable) health.Condition {
	c = c.Say("%s is unreachable.", c.Subject).Do(reachMember(c.Subject, p)...)
	if !p.WithSite {
		c = replaceIfGone(c, p.Witness)
	}

	dialed := dialfailure.Member{Name: c.Subject, Server: !p.Witness, Remote: p.RemoteAddress != ""}
	if evidence := failureOf(p.Dial).Describe(dialed); evidence != "" {
		return c.Because(evidence).OrElse(NarrowDown)
	}
	return c
}

// reachMember blames power and network only if nothing has answered.
func reachMember(name string, p observed.Unreachable) []string {
	program, _ := programOf(name, p.Witness)
	service := fmt.Sprintf("on %s: systemctl status %s", name, program)
	failure, from := failureOf(p.Dial), p.Dial.From

	switch failure.Kind {
	case dialfailure.Refused: // a firewall's rejection looks the same as a stopped service
		return []string{fmt.Sprintf("%s. If it is stopped, start it. If it is running, make the firewall admit %s "+
			"without a rate limit", service, failure.Address)}
	case dialfailure.HandshakeTimeout, dialfailure.NotAuthenticated:
		return []string{service}
	case dialfailure.Unresolved:
		if failure.HasMulticastName() {
			return []string{fmt.Sprintf("on %s, add the name in %s to /etc/hosts, or give %s another address: "+
				"see docs/operate/maintenance.md#change-ip-addresses", from, failure.Address, name)}
		}
		return []string{fmt.Sprintf("check the DNS record for %s, and the name server of %s", failure.Address, from)}
	case dialfailure.NoRoute:
		return []string{fmt.Sprintf("check the cable and the router of %s. On %[1]s: ip route", from)}
	}

	power := fmt.Sprintf("check the power and network of %s. If it is running, %s", name, service)
	switch {
	case p.WithSite:
		return nil
	case p.RemoteAddress != "":
		return []string{"check this site's uplink, and that it reaches " + p.RemoteAddress, power}
	}
	return []string{power}
}

func cutLink(c health.Condition, p observed.CutLink) health.Condition {
	return c.Say("%s is unreachable from %s.", c.Subject, p.Dial.From).
		Because(failureOf(p.Dial).Evidence()).
		Do(checkLink(p.Dial.From, c.Subject))
}

func checkLink(from, to string) string {
	return fmt.Sprintf("check the network and firewall between %s and %s", from, to)
}

func shutDownServer(c health.Condition, p observed.ShutDown) health.Condition {
	c = replaceIfGone(c, false)
	if p.Overdue {
		return c.Say("%s is unreachable, because it was shut down.", c.Subject).
			Do(fmt.Sprintf("switch %s on. If it is running, on %[1]s: systemctl status kineshim", c.Subject))
	}
	return c.Say("%s was shut down.", c.Subject).
		Do(fmt.Sprintf("if %s is restarting, wait. Otherwise, on %[1]s: systemctl start kineshim", c.Subject))
}

const noLongerMember = "%s is no longer a member of the cluster."

func voidServer(c health.Condition, p observed.VoidServer) health.Condition {
	return replaceVoid(c.Say(noLongerMember, c.Subject), c.Subject, p.Other)
}

func replaceVoid(c health.Condition, server, other string) health.Condition {
	return c.Do(rejoin(server, other)).OrElse(fmt.Sprintf("only if %s is permanently lost, give up the writes that %s "+
		"lacks (the command first shows the loss). On %[2]s: shimctl serve --alone --force", other, server))
}

func rejoin(server, other string) string {
	return fmt.Sprintf("to make %s a member again, on %s: shimctl node replace %[1]s", server, other)
}

func outOfCluster(c health.Condition, p observed.OutOfCluster) health.Condition {
	summary := fmt.Sprintf(noLongerMember, p.Self)
	if p.Disowned {
		summary = p.Self + " has probably been replaced."
	}
	if c.Code == health.DatastoreUnavailable {
		return c.Say("%s For the datastore's state, run shimctl status on %s.", summary, p.Other)
	}

	c = c.Say("%s", summary).Because(p.Reasons...)
	if p.Disowned {
		return c.Do(rejoin(p.Self, p.Other))
	}
	return replaceVoid(c, p.Self, p.Other)
}

func bothOutOfCluster(c health.Condition, p observed.BothOutOfCluster) health.Condition {
	const onlyWay = "on the server with the newest data: shimctl serve --alone --force (first shows what would be " +
		"lost). Then re-enroll the other members"

	if c.Code == health.DatastoreUnavailable {
		c = datastoreUnavailable.say(c, ": both servers are out of the cluster.").Because(p.Reasons...)
		return asPlan(c.Do(onlyWay), onlyWay)
	}
	return c.Say(noLongerMember, c.Subject).Do(onlyWay)
}

func witnessOutOfCluster(c health.Condition, p observed.WitnessOutOfCluster) health.Condition {
	c = c.Say("This witness does not vote in this cluster.")
	if p.Void {
		c = c.Say(noLongerMember, "This witness")
	}

	if c.Code == health.DatastoreUnavailable {
		return c
	}
	return c.Because(p.Reason).Do("if the reason (raftwitness status --wide) names no other remedy, " +
		"on the primary's machine: shimctl witness replace")
}

func notJoined(c health.Condition, p observed.NotJoined) health.Condition {
	c = c.Say("%s has not joined yet.", c.Subject)
	if p.RemoteAddress != "" {
		return c.Do(fmt.Sprintf("join %s, on either server: %s", c.Subject, witnesspipe.Command(p.RemoteAddress, false))).
			OrElse("if that has succeeded, check that raftwitness is running, and that the firewalls admit " +
				"connections to " + p.RemoteAddress)
	}

	program, replace := "kineshim", "shimctl node replace"
	if p.Witness {
		program, replace = programOf(c.Subject, true)
	}
	return c.Do(fmt.Sprintf("join %s: on its machine, run the command that %s printed (%s join)",
		c.Subject, replace, program))
}

func refusedMember(c health.Condition, p observed.RefusedMember) health.Condition {
	c = c.Say("%s takes no part in the cluster.", c.Subject)
	if p.LacksMajority {
		return c.Because(c.Subject + ": " + p.Reason)
	}
	return c.Do(c.Subject + ": " + p.Reason)
}

const runsOldVersion = "%s runs a version that is too old."

func outdatedMember(c health.Condition, _ observed.OutdatedMember) health.Condition {
	return c.Say(runsOldVersion, c.Subject).Do(fmt.Sprintf(
		"install the other members' version on %s and restart it, so that it can rejoin (shimctl upgrade-check)",
		c.Subject))
}

func refusedVersion(c health.Condition, p observed.RefusedVersion) health.Condition {
	return c.Say(runsOldVersion, p.Server).Because(version.Describe(p.Server, p.Version)).Do(UpgradeRefused(p))
}

// UpgradeRefused returns how a server that is refused for its version rejoins.
func UpgradeRefused(p observed.RefusedVersion) string {
	if p.Serving {
		return version.Remedy(p.Server) + ". The datastore is unavailable meanwhile"
	}
	return version.Remedy(p.Server)
}
