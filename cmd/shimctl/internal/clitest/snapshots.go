package clitest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/etcddb"
)

// SnapshotOf returns a snapshot with the given number of keys; a few megabytes in size if large is
// set.
func SnapshotOf(t *testing.T, keys int, large bool) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := snapshot.NewWriter(&b, snapshot.Header{
		ClusterID: "c-7f3a", Software: "kineshim v0.1", Taken: time.Now().Add(-90 * time.Second),
		Revision: 1234, Compacted: 1000, Keys: int64(keys), Leases: 1})
	if err == nil {
		err = w.Lease(snapshot.Lease{ID: 7, TTL: 60, Remaining: time.Second})
	}
	value := []byte("value")
	if large {
		value = bytes.Repeat(value, 100_000)
	}
	for i := range keys {
		if err == nil {
			err = w.Row(snapshot.Row{Key: fmt.Sprintf("/registry/pods/%03d", i), Value: value, Create: 2,
				Mod: 1234, Version: 3, Lease: 7})
		}
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// SnapshotFile returns the path of a temporary file with the content.
func SnapshotFile(t *testing.T, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "a.snap")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Saver is an etcd endpoint that sends Parts, then returns Err. With Sent, it closes that instead,
// and waits until the client has gone.
type Saver struct {
	etcdserverpb.UnimplementedMaintenanceServer
	Parts [][]byte
	Err   error
	Sent  chan struct{}
}

func (s *Saver) Snapshot(_ *etcdserverpb.SnapshotRequest, out etcdserverpb.Maintenance_SnapshotServer) error {
	for i, p := range s.Parts {
		if err := out.Send(&etcdserverpb.SnapshotResponse{Blob: p,
			RemainingBytes: uint64(len(s.Parts) - 1 - i)}); err != nil {
			return err
		}
	}
	if s.Sent != nil {
		close(s.Sent)
		<-out.Context().Done()
	}
	return s.Err
}

// ServeSaver starts a node whose etcd API is s, and returns its socket.
func ServeSaver(t *testing.T, s *Saver) string {
	t.Helper()
	return Serve(t, &FakeNode{OnStatus: Always(Paired())},
		func(g *grpc.Server) { etcdserverpb.RegisterMaintenanceServer(g, s) })
}

// EtcdSnapshotOf is a snapshot in etcd's format, with two keys, a lease and a user, as nodes send
// it.
func EtcdSnapshotOf(t *testing.T) []byte {
	t.Helper()
	rows := []snapshot.Row{{Key: "b", Value: []byte("1"), Create: 2, Mod: 2, Version: 1},
		{Key: "a", Value: []byte("2"), Create: 3, Mod: 4, Version: 2, Lease: 7}}
	s := etcddb.Source{
		Header: snapshot.Header{
			ClusterID: "c-7f3a", Software: "kineshim v2", Taken: time.Now().Add(-90 * time.Second),
			Revision: 5, Compacted: 3, Keys: 2, Leases: 1,
			Access: &snapshot.Access{Revision: 3, Users: [][]byte{[]byte("\x0a\x04root")}},
		},
		Leases: []snapshot.Lease{{ID: 7, TTL: 60, Remaining: time.Second}},
		Sizes: func(_ context.Context, yield func(snapshot.Row, int) error) error {
			for _, r := range rows {
				if err := yield(r, 1); err != nil {
					return err
				}
			}
			return nil
		},
		Rows: func(_ context.Context, yield func(snapshot.Row) error) error {
			for _, r := range rows {
				if err := yield(r); err != nil {
					return err
				}
			}
			return nil
		},
	}
	p, err := s.Plan(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := p.Write(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}
