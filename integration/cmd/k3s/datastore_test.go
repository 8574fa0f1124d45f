package main

import (
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/k3s-io/kine/pkg/drivers/sqlite"
	"google.golang.org/grpc"
)

func TestDatastore_RequiresMemberList(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	withoutServices := grpc.NewServer()
	go withoutServices.Serve(l)
	defer withoutServices.Stop()

	d := datastore{endpoints: []string{"http://" + l.Addr().String()}}
	if _, err := d.list(t.Context(), "/"); err == nil || !strings.Contains(err.Error(), "etcdserverpb.Cluster") {
		t.Errorf("list() = %v; want an error about the service etcdserverpb.Cluster", err)
	}
}

func TestDatastore_ConnectsToKine(t *testing.T) {
	d, err := startKine("sqlite://" + filepath.Join(t.TempDir(), "state.db") + "?" + sqlite.DefaultParams)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.list(t.Context(), "/bootstrap/"); err != nil {
		t.Error(err)
	}
}
