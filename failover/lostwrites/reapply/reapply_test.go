package reapply

import (
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"kineshim/proto"
)

func TestKey_StateGivenTheCluster(t *testing.T) {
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
		want    State
	}{
		"created":                     {changes{created()}, nil, Missing},
		"created and updated":         {changes{created(), updated()}, nil, Missing},
		"created and deleted":         {changes{created(), deleted()}, nil, Present},
		"created on both sides":       {changes{created()}, since, Conflict},
		"updated":                     {changes{updated()}, before, Missing},
		"updated on both sides":       {changes{updated()}, since, Conflict},
		"updated, deleted since":      {changes{updated()}, nil, Conflict},
		"updated, recovered":          {changes{updated()}, same, Present},
		"deleted":                     {changes{deleted()}, before, Missing},
		"deleted, updated since":      {changes{deleted()}, since, Conflict},
		"recreated, deleted since":    {changes{deleted(), created()}, nil, Conflict},
		"deleted, and an empty value": {changes{deleted()}, &mvccpb.KeyValue{ModRevision: 1}, Missing},
	} {
		set := &Set{byKey: map[string]*Key{}}
		for i, change := range c.lost {
			change.Key, change.Revision = []byte("k"), diverged+int64(i)
			set.add(change)
		}
		if got := set.Keys[0].stateGiven(c.current, set.firstRevision); got != c.want || len(set.Keys) != 1 {
			t.Errorf("%s: %s, want %s; %d keys", name, got, c.want, len(set.Keys))
		}
	}
}
