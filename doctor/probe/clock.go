package probe

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// Clock is the kernel's clock.
type Clock interface {
	// Synchronized reports whether the clock is synchronized, and its maximum error, as the kernel
	// estimates it.
	Synchronized() (yes bool, maxError time.Duration, err error)
}

// KernelClock uses adjtimex(2), read-only.
type KernelClock struct{}

// Synchronized reads STA_UNSYNC, which the kernel sets if the clock hasn't been corrected for some
// hours.
func (KernelClock) Synchronized() (bool, time.Duration, error) {
	var t unix.Timex
	if _, err := unix.Adjtimex(&t); err != nil {
		return false, 0, fmt.Errorf("adjtimex: %w", err)
	}
	return t.Status&unix.STA_UNSYNC == 0, time.Duration(t.Maxerror) * time.Microsecond, nil
}
