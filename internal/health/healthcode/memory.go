package healthcode

import (
	"time"

	"kineshim/internal/health"
)

const (
	KeysRefused       health.Code = "keys_refused"
	KeysNearLimit     health.Code = "keys_near_limit"
	CompactionMissing health.Code = "compaction_missing"
)

// memoryChecks are about the memory that the keys and their history take.
var memoryChecks = []Check{
	{Code: KeysRefused, Scope: Cluster, Impact: health.Attention, Alarm: "health", Grace: time.Minute},
	{Code: KeysNearLimit, Scope: Cluster, Impact: health.Attention, Alarm: "health", Grace: reboot,
		ImpliedBy: []health.Code{KeysRefused}},
	{Code: CompactionMissing, Scope: Cluster, Impact: health.Attention, Alarm: "health", Grace: reboot},
}
