package main

import (
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
)

func TestConnect_PermissionDeniedSuggestsSudo(t *testing.T) {
	err := explainDialError("/x", &net.OpError{Op: "dial", Err: syscall.EACCES})
	if !strings.Contains(err.Error(), "sudo shimctl") {
		t.Errorf("got %v", err)
	}
}

func TestIsRefusal_NeedsEveryNodeToRefuse(t *testing.T) {
	denied, down := explainDialError("/x", syscall.EACCES), explainDialError("/y", syscall.ECONNREFUSED)
	if !isRefusal(errors.Join(denied)) || isRefusal(errors.Join(denied, down)) {
		t.Errorf("denied: %v; denied and down: %v", isRefusal(errors.Join(denied)), isRefusal(errors.Join(denied, down)))
	}
}
