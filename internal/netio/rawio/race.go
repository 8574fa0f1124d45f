//go:build race

package rawio

import "syscall"

// callOnce uses package syscall, which tells the race detector that a write happens before the read
// that receives it. That only works if both ends use it, and the other may be package net's.
func callOnce(trap, fd uintptr, b []byte) (int, syscall.Errno) {
	transfer := syscall.Write
	if trap == syscall.SYS_READ {
		transfer = syscall.Read
	}
	n, err := transfer(int(fd), b)
	errno, _ := err.(syscall.Errno) // they return no other errors
	return n, errno
}
