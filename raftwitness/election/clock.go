package election

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// BootTime is the time since boot, including suspension. Go's monotonic clock stands still while a
// machine is suspended: a lease that it measures could outlive the promise that it rests on.
func BootTime() time.Duration {
	var ts unix.Timespec
	// A raw call, for the reason that package rawio gives.
	if _, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0); err != 0 {
		panic("clock_gettime(CLOCK_BOOTTIME): " + err.Error()) // every Linux since 2.6.39 has it
	}
	return time.Duration(ts.Nano())
}
