package sim

import (
	"runtime/debug"
	"testing"

	"kineshim/failover/postgres/pgfixture"
)

// A history leaves much garbage but little live data, so fewer collections save about 17% of its CPU
// time.
const (
	gcPercent        = 400
	memoryLimitBytes = 2 << 30
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(gcPercent)
	debug.SetMemoryLimit(memoryLimitBytes)
	pgfixture.Main(m)
}
