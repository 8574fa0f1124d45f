package kube

import (
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"

	"k8s.io/client-go/rest"

	"kineshim/testkit/testenv"
)

func TestGet_ExplainsRefusedLocalConnection(t *testing.T) {
	c, err := New(&rest.Config{Host: "https://" + testenv.Address(t)})
	if err != nil {
		t.Fatal(err)
	}
	_, err = Get[struct{}](t.Context(), c, Nodes, "node1")
	if !errors.Is(err, syscall.ECONNREFUSED) || !strings.Contains(err.Error(), "k3s isn't running") {
		t.Errorf("got %v", err)
	}

	elsewhere := &net.OpError{Addr: &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}, Err: syscall.ECONNREFUSED}
	if isRefusedLocally(elsewhere) {
		t.Error("another machine's refusal is blamed on this server")
	}
}
