package words

import (
	"fmt"
	"strings"

	"kineshim/internal/bytesize"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

var datastoreWords = table{
	entries: datastoreEntries,
	sentences: []sentence{
		on(failoverState), on(inferredFailover), on(failoverPause), on(blockedTakeover), on(stalledWrites),
		on(idlePostgres), on(failedRejoin), on(pendingSnapshot), on(lostWrites),
		on(keysMemory), on(uncompactedHistory), on(splitCluster),
	},
}

var datastoreEntries = entries{
	healthcode.TakeoverBlocked: {
		Meaning: "The standby has every write, but its test of a takeover fails.",
		Remedy:  "Fix the cause in the `why:` line. `sudo shimctl doctor` on the standby helps to find it.",
	},
	healthcode.PostgresNotReady: {
		Meaning: "A server's PostgreSQL is stopped, starting, or being cloned or rewound.",
		Remedy:  "Wait while it makes progress. Otherwise read `journalctl -u kineshim` and `postgres.log` there.",
	},
	health.FailoverNotArmed: {
		Meaning: "The standby can't take over automatically, so the datastore is unavailable without the primary.",
		Remedy:  "Follow the `do:` lines, and don't restart a primary that is serving.",
	},
	healthcode.KeysNearLimit: {
		Meaning: "The keys and their history take over 70% of [their memory limit](../reference/memory.md#the-keys).",
		Remedy:  keysRemedy,
	},
	health.DatastoreUnavailable: {
		Meaning: "No server answers etcd clients, so `kubectl` fails. Without a primary, websites at the " +
			"virtual address and application databases are down too. Running pods keep running. On a remote " +
			"witness, `SITE UNREACHABLE` may only mean [a lost uplink](../set-up/alarms.md#a-remote-witness).",
		Remedy: "Follow the `do:` lines, or [Emergencies](emergency.md).",
	},
	health.WritesStalled: {
		Meaning: "The primary serves, but its writes don't complete.",
		Remedy:  "Check both servers' disks with `dmesg` and `shimctl doctor`.",
	},
	healthcode.FailoverPaused: {
		Meaning: "An operator has paused automatic failover.",
		Remedy:  "Run `sudo shimctl resume`.",
	},
	healthcode.BulkWrite: {
		Meaning: "A single statement of an application writes faster than the standby can store. If that holds up " +
			"Kubernetes, the primary continues without the standby.",
		Remedy: "Wait until it has finished. Split [large statements](../set-up/applications.md) into batches.",
	},
	healthcode.KeysRefused: {
		Meaning: "The keys have reached their memory limit, so no object can be created, not even a pod. " +
			"Reads, updates and deletes still work.",
		Remedy: keysRemedy,
	},
	healthcode.CompactionMissing: {
		Meaning: "Clients keep writing, but none compacts the history, so it grows in memory and on disk.",
		Remedy: "Remove `etcd-compaction-interval` from k3s's options. Without Kubernetes, or with a restricted role, " +
			"set [`native.auto_compaction_retention`](../reference/configuration.md#engine).",
	},
	healthcode.ClusterSplit: {
		Meaning: "A member was copied, and two sides have made different decisions. Both may have acknowledged writes.",
		Remedy:  "[Keep one side, and replace the other](split.md).",
	},
}

const keysRemedy = "Run `sudo shimctl status usage --sort keys`, and " +
	"[delete keys, or add memory](emergency.md#the-keys-outgrow-memory)."

const investigate = "run shimctl doctor on both data nodes, and read kineshim's log there (journalctl -u kineshim)"

// waitBriefly is the advice if no cause is known.
func waitBriefly(c health.Condition) health.Condition {
	return c.Wait("wait a few seconds. If nothing changes: "+investigate, investigate, "")
}

// sayArmed sets the summary of FailoverNotArmed, which is a headline in either status.
func sayArmed(c health.Condition, primary, standby string) health.Condition {
	if c.Fails() {
		return c.Say("%s is the primary. Automatic failover is NOT ARMED: if %[1]s fails, the datastore becomes "+
			"unavailable.", primary)
	}
	return c.Say("%s is the primary. Automatic failover is armed: %s takes over if %[1]s fails.", primary, standby)
}

func failoverState(c health.Condition, p observed.Failover) health.Condition {
	c = sayArmed(c, p.Primary, p.Standby)
	switch {
	case !c.Fails():
		return c
	case p.NoRecord:
		c = c.Say("%s is the primary. Failover readiness is unknown: %s has not reached a majority since it started.",
			p.Primary, p.Standby)
	case p.OnlyAddresses:
		c = c.Say("%s is the primary. Automatic failover is NOT ARMED: if %[1]s fails, %s takes over, "+
			"but some clients can't reach it.", p.Primary, p.Standby)
	}
	return waitBriefly(c.Because(p.Reasons...))
}

func inferredFailover(c health.Condition, p observed.InferredFailover) health.Condition {
	c = sayArmed(c, p.Primary, p.Standby)
	if p.Unconfirmed {
		c.Summary += " This is unconfirmed, because no server reports its state."
	}
	if !c.Fails() || p.WithSite {
		return c
	}

	if p.Paused {
		c = c.Because("an operator has paused automatic failover (shimctl resume)")
	}
	if p.WitnessProblem != "" {
		c = c.Because("this witness can't vote: " + p.WitnessProblem)
	}
	if p.StandbyProblem != "" {
		c = c.Because("the standby " + p.Standby + " can't be elected: " + p.StandbyProblem)
	}
	return c.Do(askServer(p.Primary))
}

func failoverPause(c health.Condition, p observed.FailoverPause) health.Condition {
	c = c.Say("Automatic failover is paused.")
	if !p.Serving { // resuming needs a majority, and the outage's plan says when it helps
		return c
	}
	return c.Do("after the maintenance: shimctl resume")
}

func blockedTakeover(c health.Condition, _ observed.BlockedTakeover) health.Condition {
	return c.Say("%s could not take over.", c.Subject).
		Do(fmt.Sprintf("if this persists, on %s: sudo shimctl doctor", c.Subject))
}

func stalledWrites(c health.Condition, p observed.StalledWrites) health.Condition {
	return writesAreStalled.say(c, " on the primary %s.", p.Primary).
		Because(fmt.Sprintf("on the primary %s, %s", p.Primary, p.Reason)).
		Do("check the disks of both servers (dmesg, iostat), and " + investigate)
}

func idlePostgres(c health.Condition, p observed.IdlePostgres) health.Condition {
	name := c.Subject
	readLog := fmt.Sprintf("read kineshim's log on %s (journalctl -u kineshim)", name)
	c = c.Say("PostgreSQL on %s is %s.", name, p.Role)
	if p.Failing {
		return c.Because(name + ": " + p.Reason).Do(readLog + ": it retries automatically and logs each failure")
	}

	// A server without usable data waits for a primary, not for its disk.
	wait, checkDisk := fmt.Sprintf("PostgreSQL on %s is %s", name, p.Role), ", and check its disks and mounts (dmesg)"
	switch p.Role {
	case "absent":
		wait, checkDisk = name+" gets its data as soon as there is a primary", ""
	case "broken":
		wait, checkDisk = name+" re-clones its data from the primary automatically", ""
	case "cloning", "rewinding":
		wait = fmt.Sprintf("%s is %s and will be paired again automatically", name, p.Role)
	}

	stuck := fmt.Sprintf("PostgreSQL on %s is still %s", name, p.Role)
	if p.Reason != "" {
		stuck += " (" + p.Reason + ")"
	}
	return c.Wait("wait: "+wait, stuck+": "+readLog+checkDisk, fmt.Sprint(p.Role, p.Step, p.DoneBytes))
}

func failedRejoin(c health.Condition, p observed.FailedRejoin) health.Condition {
	return c.Say("PostgreSQL on %s can't rejoin yet.", c.Subject).Because(c.Subject+": "+p.Reason).
		Wait("wait: "+c.Subject+" retries automatically", fixRejoin(c.Subject, p.Reason), "")
}

// fixRejoin is the step for a standby that keeps failing to start, to stream or to be repaired.
func fixRejoin(server, failure string) string {
	return fmt.Sprintf("fix what keeps %s from rejoining, which it retries automatically: %s", server, failure)
}

func pendingSnapshot(c health.Condition, p observed.PendingSnapshot) health.Condition {
	name := c.Subject
	c = c.Say("PostgreSQL on %s is %s.", name, p.Role).Because(name + ": " + p.Reason)
	if !p.Serving {
		return c.Do(needsPrimary(p.Primary, name))
	}

	return c.Wait("wait: "+name+" rejoins once a long transaction has ended on "+p.Primary,
		fmt.Sprintf("let the application finish its long transaction on %s, or restart that application. "+
			"If there is none, read kineshim's log on %s (journalctl -u kineshim)", p.Primary, name), "")
}

// InFlightExplanation is about lost writes that were probably never acknowledged.
const InFlightExplanation = "This is normal after a power cut: they were probably in progress, " +
	"and never acknowledged to a client"

func lostWrites(c health.Condition, p observed.LostWrites) health.Condition {
	name := c.Subject
	saved := name + " has saved " + p.Saved
	c = c.Do(fmt.Sprintf("on %s: sudo shimctl lost-writes list, and then recover or discard them", name))

	switch {
	case p.Certain:
		return c.Say("Writes were lost, and %s has saved them.", name).Because("WRITES WERE LOST: " + saved)
	case p.InFlight:
		return c.Say("%s has saved writes that were probably never acknowledged.", name).
			Because(saved + ". " + InFlightExplanation)
	}
	return c.Say("Writes may have been lost, and %s has saved what it had.", name).
		Because("WRITES MAY HAVE BEEN LOST: " + saved)
}

func keysMemory(c health.Condition, p observed.KeysMemory) health.Condition {
	c = c.Say("The keys are outgrowing the servers' memory.")
	if c.Code == healthcode.KeysRefused {
		c = c.Say("New keys are refused, because memory is short.")
	}

	reason := "a quarter of"
	if p.HasAllowance {
		reason = "10% more than at the upgrade or restore, and too much for"
	}
	return c.Because(
		fmt.Sprintf("the keys take %s of memory, and their history %s",
			bytesize.Format(p.KeysBytes), bytesize.Format(p.HistoryBytes)),
		fmt.Sprintf("the limit for new keys is %s, which is %s the %s of %s",
			bytesize.Format(p.LimitBytes), reason, bytesize.Format(p.ServerBytes), p.Server),
	).Do("find the most numerous objects: sudo shimctl status usage --sort keys",
		"stop whatever creates them, and delete some, or add memory: see docs/recover/emergency.md#the-keys-outgrow-memory")
}

func uncompactedHistory(c health.Condition, p observed.UncompactedHistory) health.Condition {
	return c.Say("Nobody compacts the history, so it keeps growing.").
		Because(fmt.Sprintf("clients have been writing for %.0f minutes without a compaction. The history takes %s "+
			"of memory, and more on disk", p.For.Minutes(), bytesize.Format(p.HistoryBytes))).
		Do("remove etcd-compaction-interval from kube-apiserver-arg in k3s's configuration, and restart k3s",
			"without Kubernetes, or if it may not compact: set native.auto_compaction_retention: 10m in kineshim.yaml "+
				"on both servers, and run: sudo shimctl maintenance restart")
}

func splitCluster(c health.Condition, p observed.Split) health.Condition {
	return c.Say("THE CLUSTER IS SPLIT: %s has another history than %s.", c.Subject, strings.Join(p.From, " and ")).
		Because("a member was copied, and both sides may have acknowledged writes").
		Do(endSplit(p.Advice)...)
}

// endSplit has no fallbacks: each choice is destructive, and the page has its price.
func endSplit(p observed.SplitAdvice) []string {
	const readFirst = "read docs/recover/split.md first"
	alone := fmt.Sprintf("to keep the data of %s, stop the other two members. Then on %[1]s: "+
		"shimctl serve --alone --force", p.Finder)

	switch {
	case p.ServersDiffer && p.HasMajority:
		return []string{readFirst, fmt.Sprintf(
			"to keep the data of %s, which has the majority, on %[1]s: shimctl node replace %s", p.Finder, p.Other)}
	case p.ServersDiffer:
		return []string{readFirst,
			fmt.Sprintf("if %s is serving, keep its data. On %[1]s: shimctl node replace %s", p.Other, p.Finder),
			"otherwise, " + alone}
	case p.HasMajority:
		return []string{readFirst, "the servers agree, so stop any copy of a server, and replace the witness: " +
			"shimctl witness replace --yes"}
	}
	return []string{readFirst, alone}
}
