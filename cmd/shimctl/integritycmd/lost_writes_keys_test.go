package integritycmd

import (
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"kineshim/proto"
)

func TestLostKey_StateGivenTheCluster(t *testing.T) {
	const diverged = 100
	type changes = []*proto.LostChange
	created := func() *proto.LostChange { return &proto.LostChange{Value: []byte("lost"), Created: true} }
	updated := func() *proto.LostChange { return &proto.LostChange{Value: []byte("lost")} }
	deleted := func() *proto.LostChange { return &proto.LostChange{Deleted: true} }
	before := &mvccpb.KeyValue{Value: []byte("old"), ModRevision: diverged - 1}
	since := &mvccpb.KeyValue{Value: []byte("new"), ModRevision: diverged}
	same := &mvccpb.KeyValue{Value: []byte("lost"), ModRevision: diverged + 5}
	for name, c := range map[string]struct {
		lost    changes
		current *mvccpb.KeyValue
		want    lostState
	}{
		"created":                     {changes{created()}, nil, lostMissing},
		"created and updated":         {changes{created(), updated()}, nil, lostMissing},
		"created and deleted":         {changes{created(), deleted()}, nil, lostPresent},
		"created on both sides":       {changes{created()}, since, lostConflict},
		"updated":                     {changes{updated()}, before, lostMissing},
		"updated on both sides":       {changes{updated()}, since, lostConflict},
		"updated, deleted since":      {changes{updated()}, nil, lostConflict},
		"updated, recovered":          {changes{updated()}, same, lostPresent},
		"deleted":                     {changes{deleted()}, before, lostMissing},
		"deleted, updated since":      {changes{deleted()}, since, lostConflict},
		"recreated, deleted since":    {changes{deleted(), created()}, nil, lostConflict},
		"deleted, and an empty value": {changes{deleted()}, &mvccpb.KeyValue{ModRevision: 1}, lostMissing},
	} {
		set := &lostSet{byKey: map[string]*lostKey{}}
		for i, change := range c.lost {
			change.Key, change.Revision = []byte("k"), diverged+int64(i)
			set.add(change)
		}
		if got := set.Keys[0].stateGiven(c.current, set.firstRevision); got != c.want || len(set.Keys) != 1 {
			t.Errorf("%s: %s, want %s; %d keys", name, got, c.want, len(set.Keys))
		}
	}
}
