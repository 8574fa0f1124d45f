package checks

import (
	"fmt"

	"kineshim/internal/bytesize"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/kineshim/native/quota"
)

// Memory returns the checks of the keys' memory. Only the primary's engine knows the usage.
func Memory(u quota.Usage) health.Report {
	return health.Report{keysRefused(u), keysNearLimit(u), compactionMissing(u)}
}

// MemoryUnmeasured returns the same checks for a standby, or for kine's engine.
func MemoryUnmeasured(usesKine bool) (all health.Report) {
	for _, code := range []health.Code{healthcode.KeysRefused, healthcode.KeysNearLimit, healthcode.CompactionMissing} {
		c := health.NotSupported(code, "") // the primary's result replaces it
		if usesKine {                      // kine keeps no keys in memory, and compacts by itself
			c = health.Pass(code, "")
			c.Disabled = true
		}
		all = append(all, c)
	}
	return all
}

func keysRefused(u quota.Usage) health.Condition {
	if !u.Refusing {
		return health.Pass(healthcode.KeysRefused, "")
	}
	return explainUsage(health.Fail(healthcode.KeysRefused, "", nil).Say("New keys are refused, because memory is short."), u)
}

func keysNearLimit(u quota.Usage) health.Condition {
	if !u.NearLimit {
		return health.Pass(healthcode.KeysNearLimit, "")
	}
	return explainUsage(health.Fail(healthcode.KeysNearLimit, "", nil).Say("The keys are outgrowing the servers' memory."), u)
}

func explainUsage(c health.Condition, u quota.Usage) health.Condition {
	reason := "a quarter of"
	if u.HasAllowance {
		reason = "10% more than at the upgrade or restore, and too much for"
	}

	return c.Because(
		fmt.Sprintf("the keys take %s of memory, and their history %s",
			bytesize.Format(u.Size.Keys), bytesize.Format(u.Size.History)),
		fmt.Sprintf("the limit for new keys is %s, which is %s the %s of %s",
			bytesize.Format(u.LimitBytes), reason, bytesize.Format(u.Memory.Bytes), u.Memory.Server),
	).Do("stop whatever creates objects, and delete some, or add memory: " +
		"see docs/recover/emergency.md#the-keys-outgrow-memory")
}

func compactionMissing(u quota.Usage) health.Condition {
	if u.Uncompacted == 0 {
		return health.Pass(healthcode.CompactionMissing, "")
	}

	return health.Fail(healthcode.CompactionMissing, "", nil).Say("Nobody compacts the history, so it keeps growing.").
		Because(fmt.Sprintf("clients have been writing for %.0f minutes without a compaction. The history takes %s "+
			"of memory, and more on disk", u.Uncompacted.Minutes(), bytesize.Format(u.Size.History))).
		Do("remove etcd-compaction-interval from kube-apiserver-arg in k3s's configuration, and restart k3s",
			"without Kubernetes, or if it may not compact: set native.auto_compaction_retention: 10m in kineshim.yaml "+
				"on both servers, and run: sudo shimctl maintenance restart")
}
