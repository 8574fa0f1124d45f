//go:build race

package rawio

import "sync/atomic"

var calls atomic.Uint64

// synchronize tells the race detector that a write happens before the read that receives it, as
// package syscall does.
func synchronize() { calls.Add(1) }
