package service

import (
	"os"
	"os/signal"
	"syscall"
)

// StopSignals returns the signals that ask a program to clean up and exit: Ctrl-C, systemd's, and
// that of a terminal that was closed. nohup makes programs ignore the last one, and signal.Notify
// would undo that.
func StopSignals() []os.Signal {
	all := []os.Signal{syscall.SIGINT, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		all = append(all, syscall.SIGHUP)
	}
	return all
}

// OutliveLog keeps a service running when the reader of its log has exited. Go terminates a program
// that writes to a broken pipe as its standard output or error, unless it has asked for the signal.
func OutliveLog() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }
