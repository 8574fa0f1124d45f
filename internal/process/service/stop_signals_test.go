package service

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
	"testing"
)

func TestStopSignals_RespectsNohup(t *testing.T) {
	signal.Ignore(syscall.SIGHUP)
	under := StopSignals()
	c := make(chan os.Signal, 1) // only Notify undoes Ignore
	signal.Notify(c, syscall.SIGHUP)
	signal.Stop(c)
	if slices.Contains(under, os.Signal(syscall.SIGHUP)) || !slices.Contains(under, os.Signal(syscall.SIGTERM)) {
		t.Errorf("with nohup: %v", under)
	}
	if !slices.Contains(StopSignals(), os.Signal(syscall.SIGHUP)) {
		t.Errorf("without: %v", StopSignals())
	}
}
