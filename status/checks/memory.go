package checks

import (
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/kineshim/native/quota"
)

// Memory returns the checks of the keys' memory. Only the primary's engine knows the usage.
func Memory(u quota.Usage) health.Report {
	keys := observed.KeysMemory{
		KeysBytes: u.Size.Keys, HistoryBytes: u.Size.History, LimitBytes: u.LimitBytes,
		Server: u.Memory.Server, ServerBytes: u.Memory.Bytes, HasAllowance: u.HasAllowance,
	}
	history := observed.UncompactedHistory{For: u.Uncompacted, HistoryBytes: u.Size.History}

	return health.Report{
		health.FailIf(u.Refusing, healthcode.KeysRefused, "", keys),
		health.FailIf(u.NearLimit, healthcode.KeysNearLimit, "", keys),
		health.FailIf(u.Uncompacted != 0, healthcode.CompactionMissing, "", history),
	}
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
