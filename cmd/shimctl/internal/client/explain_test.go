package client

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
	if !IsRefusal(errors.Join(denied)) || IsRefusal(errors.Join(denied, down)) {
		t.Errorf("denied: %v; denied and down: %v", IsRefusal(errors.Join(denied)), IsRefusal(errors.Join(denied, down)))
	}
}
