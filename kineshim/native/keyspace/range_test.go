package keyspace

import (
	"fmt"
	"testing"

	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Keys are in ascending order anyway. A client that asks for that order must not make a page cost
// as much as everything.
func TestFind_AscendingReadsOnlyOnePage(t *testing.T) {
	const keys, page = 1000, 3
	k := New(Config{})
	for id := int64(2); id < 2+keys; id++ {
		k.Index.Append(mvcc.Change{
			Key: fmt.Sprintf("key-%04d", id), ID: id, Mod: id, Create: id, CreateID: id, Version: 1,
		})
	}
	k.Begin(kinetable.Meta{LastID: 1 + keys, Revision: 1 + keys})
	defer k.Abandon()
	found, err := k.Latest().Find(&pb.RangeRequest{
		Key: []byte{0}, RangeEnd: []byte{0}, Limit: page, SortOrder: pb.RangeRequest_ASCEND,
	}, nil)
	if err != nil || len(found.items) != page || found.items[0].Key != "key-0002" || !found.Response.More ||
		found.Response.Count != keys {
		t.Fatalf("%v, %v, %v", found.items, found.Response, err)
	}
	if cap(found.items) > 10*page {
		t.Errorf("%d keys were collected for a page of %d", cap(found.items), page)
	}
}
