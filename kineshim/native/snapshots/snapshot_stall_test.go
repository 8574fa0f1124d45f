package snapshots_test

import (
	"errors"
	"fmt"
	"testing"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/native"
	"kineshim/kineshim/native/enginetest"
	"kineshim/kineshim/native/snapshots"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A client stops reading for more than a minute while Kubernetes compacts, and then resumes. Only
// its snapshot may fail.
func TestEngineSurvivesASnapshotWhoseClientStalled(t *testing.T) {
	session := enginetest.Session(t)
	e, err := native.Open(t.Context(), native.Config{}, session)
	if err != nil {
		t.Fatal(err)
	}
	put := func(value string) int64 {
		t.Helper()
		revision := int64(0)
		for i := range 6 {
			r, err := e.Put(t.Context(), new(engine.Call), &pb.PutRequest{
				Key: fmt.Appendf(nil, "key-%d", i), Value: append(make([]byte, 600_000), value...),
			})
			if err != nil {
				t.Fatal(err)
			}
			revision = r.Header.Revision
		}
		return revision
	}
	put("old")
	if err := e.Close(); err != nil { // so that no value is in memory
		t.Fatal(err)
	}
	if e, err = native.Open(t.Context(), native.Config{}, session); err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	err = e.Manager.StallSnapshot(t.Context(), func() error {
		_, err := e.Compact(t.Context(), new(engine.Call), &pb.CompactionRequest{Revision: put("new"), Physical: true})
		return err
	})
	if !errors.Is(err, snapshots.ErrSlowClient) {
		t.Errorf("the snapshot ended with %v", err)
	}
	if err := e.Failure.Err(); err != nil || e.Failure.Spoiled() {
		t.Errorf("the engine has failed: %v", err)
	}
}
