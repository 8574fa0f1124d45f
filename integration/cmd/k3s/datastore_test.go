package main

import (
	"net"
	"strings"
	"testing"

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

func TestDatastore_ConnectsToKineAndClosesSQLite(t *testing.T) {
	s := &server{dir: t.TempDir()}
	path := s.path("db/state.db")
	d, err := s.startSQLite()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.list(t.Context(), "/bootstrap/"); err != nil {
		t.Error(err)
	}

	before := exists(path + "-wal")
	d.close()
	if after := exists(path + "-wal"); !before || after {
		t.Errorf("the WAL exists before close: %t, and after it: %t; want true and false", before, after)
	}
}
