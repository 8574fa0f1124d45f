package words

import (
	"fmt"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/timespan"
)

// hostWords are about a member's own process and machine. Their codes have their entries in other tables.
var hostWords = table{
	sentences: []sentence{
		on(checkError), on(stillStarting), on(hungAgent), on(silentUnit), on(volatileState), on(failingChannels),
		on(crashingParts), on(staleClients),
	},
}

func checkError(c health.Condition, p observed.CheckError) health.Condition {
	switch c.Code {
	case healthcode.PortBlocked:
		return c.Say("The servers can't probe each other: %s", p.Err)
	case healthcode.PodsNotHeld:
		return c.Say("can't hold the pods that write files: %s", p.Err)
	case healthcode.ImageMissing:
		return c.Say("%s's images can't be checked: %s", c.Subject, p.Err)
	}
	return c.Say("%s", p.Err)
}

func stillStarting(c health.Condition, _ observed.StillStarting) health.Condition {
	if c.Code == healthcode.APIServerUnreachable {
		return c.Say("The load balancer is starting.")
	}
	return c.Say("kineshim is starting.")
}

func hungAgent(c health.Condition, p observed.HungAgent) health.Condition {
	if c.Code == health.DatastoreUnavailable {
		return c.Say("kineshim on %s is hung, so the datastore's state is unknown.", p.Server)
	}
	return c.Say("kineshim on %s is hung.", p.Server).
		Because("kineshim on " + p.Server + " has stopped making decisions").
		Do("check the load and the disk of " + p.Server + ". If it stays hung: systemctl restart kineshim")
}

func silentUnit(c health.Condition, p observed.SilentUnit) health.Condition {
	return c.Say("%s has not reported lately. On %s, see journalctl -u %[1]s, and run: "+
		"sudo systemctl start %[1]s.timer %[1]s", p.Unit, p.Server)
}

func volatileState(c health.Condition, p observed.VolatileState) health.Condition {
	return c.Say("The state of %s would not survive a reboot.", c.Subject).Because(c.Subject + ": " + p.Warning).
		Do("move the data directory of " + c.Subject + " to a persistent file system")
}

func failingChannels(c health.Condition, p observed.FailingChannels) health.Condition {
	for _, f := range p.Channels {
		channel := f.Target
		if f.Key != f.Target {
			channel += " (" + f.Key + ")"
		}
		c = c.Because(fmt.Sprintf("alarm delivery from %s by %s has been failing since %s UTC: %s",
			c.Subject, channel, f.Since.UTC().Format(time.DateTime), f.Err))
	}

	test := "shimctl notify test"
	if p.OnWitness {
		test = "raftwitness notify-test"
	}
	return c.Say("Alarms from %s may not reach you.", c.Subject).
		Do(fmt.Sprintf("for details, run on %s: sudo %s", c.Subject, test))
}

// effectOfPart says what a server no longer does without an optional part.
var effectOfPart = map[string]string{
	"alarms": "sends no alarms or heartbeats, and no other member sends those about its disk, data and certificates",
	"backup": "makes and verifies no backups. While it is the primary, the other server " +
		"only uploads the datastore's changes, and no snapshots or dumps of databases",
	"workloads":      "doesn't watch or move pods, use power switches, or drain itself before a shutdown",
	"package-check":  "doesn't notice missing packages, or that PostgreSQL needs a restart",
	"firewall-check": "doesn't compare the servers' open ports",
	"route-check":    "doesn't check its routes to the other members",
}

func crashingParts(c health.Condition, p observed.CrashingParts) health.Condition {
	c = c.Say("A part of kineshim on %s has crashed repeatedly.", c.Subject).
		Do("on " + c.Subject + ", run sudo shimctl report, and attach the archive to a bug report")
	if p.OnlySuspected {
		c = c.Say("kineshim on %s has crashed repeatedly, perhaps because of an optional part.", c.Subject)
	}

	for _, part := range p.LeftOut {
		until := "it is retried"
		if !part.RetryAt.IsZero() {
			until = "at least " + timespan.Minute(part.RetryAt)
		}
		c = c.Because(fmt.Sprintf("%s runs without the part %q until %s, so it %s",
			c.Subject, part.Name, until, effectOfPart[part.Name])).
			Do(fmt.Sprintf("undo the change that has triggered it, if any. The standby retries a part before the "+
				"primary does. To retry at once, on %s: sudo rm %s && sudo systemctl restart kineshim",
				c.Subject, p.HistoryFile))
	}
	for _, name := range p.Retrying {
		c = c.Because(fmt.Sprintf("%s is retrying the part %q; this warning ends once that has run for %d minutes",
			c.Subject, name, p.StableAfter/time.Minute))
	}

	if p.Standby != "" {
		c = c.Do(fmt.Sprintf(`for snapshots and dumps, if %s runs the part "backup": sudo shimctl promote %[1]s`,
			p.Standby))
	}
	return c
}

func staleClients(c health.Condition, p observed.StaleClients) health.Condition {
	purpose := "to stop trusting the etcd endpoint's old CA"
	if p.LackNewCA {
		purpose = "to trust the etcd endpoint's new CA, and later once more to drop the old one"
	}

	if p.Service == "" {
		return c.Say("The etcd clients of %s need a restart.", c.Subject).
			Because(fmt.Sprintf("the etcd clients of %s must restart %s", c.Subject, purpose)).
			Do(fmt.Sprintf("on %s, update any copies of %s, and restart the programs that use it. "+
				"Then run there: sudo shimctl certificates confirm", c.Subject, p.CAFile))
	}

	c = c.Say("%s on %s needs a restart.", p.Service, c.Subject).
		Because(fmt.Sprintf("%s on %s must restart %s", p.Service, c.Subject, purpose))
	if !p.IsK3s {
		return c.Do(fmt.Sprintf("on %s, while the other server is running: sudo systemctl restart %s",
			c.Subject, p.Service))
	}
	// The second step is no fallback: in an outage, it is the only one that works.
	return c.Do("on either server: sudo shimctl maintenance restart --k3s",
		"if a missing server or another problem prevents that, on "+c.Subject+": sudo systemctl restart k3s")
}
