package health

import "time"

const (
	KeysRefused       Code = "keys_refused"
	KeysNearLimit     Code = "keys_near_limit"
	CompactionMissing Code = "compaction_missing"
)

// memoryChecks are about the memory that the keys and their history take.
var memoryChecks = []Check{
	{Code: KeysRefused, Scope: Cluster, Impact: Attention, Alarm: "health", Grace: time.Minute,
		Meaning: "The keys have reached their memory limit, so no object can be created, not even a pod. " +
			"Reads, updates and deletes still work.",
		Remedy: "[Delete keys, or add memory](emergency.md#the-keys-outgrow-memory)."},
	{Code: KeysNearLimit, Scope: Cluster, Impact: Attention, Alarm: "health", Grace: reboot,
		ImpliedBy: []Code{KeysRefused},
		Meaning:   "The keys and their history take over 70% of [their memory limit](../reference/memory.md#the-keys).",
		Remedy:    "[Delete keys, or add memory](emergency.md#the-keys-outgrow-memory)."},
	{Code: CompactionMissing, Scope: Cluster, Impact: Attention, Alarm: "health", Grace: reboot,
		Meaning: "Clients keep writing, but none compacts the history, so it grows in memory and on disk.",
		Remedy: "Remove `etcd-compaction-interval` from k3s's options. Without Kubernetes, or with a restricted role, " +
			"set [`native.auto_compaction_retention`](../reference/configuration.md#engine)."},
}
