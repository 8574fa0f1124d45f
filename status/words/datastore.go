package words

import (
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

var datastoreWords = table{
	entries:   datastoreEntries,
	sentences: []sentence{},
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
		Remedy:  "[Delete keys, or add memory](emergency.md#the-keys-outgrow-memory).",
	},
	health.DatastoreUnavailable: {
		Meaning: "No server answers etcd clients, so `kubectl` fails. Without a primary, websites at the " +
			"virtual address and application databases are down too. Running pods keep running. On a remote " +
			"witness, `SITE UNREACHABLE` may only mean [a lost uplink](../set-up/alarms.md#a-remote-witness).",
		Remedy: "Follow the `do:` lines, or [emergency recovery](emergency.md).",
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
		Remedy: "[Delete keys, or add memory](emergency.md#the-keys-outgrow-memory).",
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
