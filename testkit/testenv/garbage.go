package testenv

import "runtime/debug"

const (
	gcPercent        = 1000
	memoryLimitBytes = 2 << 30
)

// MostlyGarbage makes garbage collections rare, for a package whose tests simulate time. They
// allocate much but keep little, so collecting would take up to half of their CPU time. Call it from
// TestMain. Child processes are not affected.
func MostlyGarbage() {
	debug.SetGCPercent(gcPercent)
	debug.SetMemoryLimit(memoryLimitBytes)
}
