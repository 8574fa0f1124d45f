package etcdwal

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/etcddb"
)

// The tests in integration/engine/oracle compare random writes with real etcd members.

type request = pb.InternalRaftRequest

// database has the keys b and d, and d has the lease 7. It is at revision 5.
func database() *etcddb.File {
	rows := []snapshot.Row{
		{Key: "b", Value: []byte("old"), Create: 2, Mod: 3, Version: 2},
		{Key: "d", Value: []byte("old"), Create: 5, Mod: 5, Version: 1, Lease: 7},
	}
	return &etcddb.File{Index: 10, Term: 2,
		Header: snapshot.Header{Revision: 5, Compacted: -1, Keys: 2, Leases: 1},
		Leases: []snapshot.Lease{{ID: 7, TTL: 60}},
		Rows: func(_ context.Context, yield func(snapshot.Row) error) error {
			for _, r := range rows {
				if err := yield(r); err != nil {
					return err
				}
			}
			return nil
		}}
}

func logOf(requests ...*request) (entries []Entry) {
	for i, r := range requests {
		entries = append(entries, Entry{Index: 11 + uint64(i), Term: 2, Request: r})
	}
	return entries
}

func put(key string, lease int64) *request {
	return &request{Put: &pb.PutRequest{Key: []byte(key), Value: []byte("new"), Lease: lease}}
}

func remove(key, end string) *request {
	return &request{DeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}
}

// ifMod performs a put or a deletion if its key has that mod revision, as Kubernetes does.
func ifMod(revision int64, r *request) *request {
	e := Entry{Request: r}
	txn := e.txn()
	txn.Compare = []*pb.Compare{{
		Key: []byte(e.FirstKey()), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision},
	}}
	return &request{Txn: txn}
}

// describe returns the revision, and each key's value, create and mod revisions, version and lease.
func describe(t *testing.T, f *etcddb.File) string {
	t.Helper()
	if err := f.Write(t.Context(), io.Discard); err != nil { // checks the order and the header's counts
		t.Error(err)
	}
	all := []string{fmt.Sprint(f.Header.Revision)}
	err := f.Rows(t.Context(), func(r snapshot.Row) error {
		all = append(all, fmt.Sprintf("%s=%s %d %d %d %d", r.Key, r.Value, r.Create, r.Mod, r.Version, r.Lease))
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	return strings.Join(all, "; ")
}

const oldB, oldD = "b=old 2 3 2 0", "d=old 5 5 1 7"

func TestApply_ChangesContentAsEtcdDoes(t *testing.T) {
	grant := &request{LeaseGrant: &pb.LeaseGrantRequest{ID: 8, TTL: 15}}
	revoke := &request{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 7}}
	for name, c := range map[string]struct {
		entries []Entry
		want    string
	}{
		"create": {
			logOf(ifMod(0, put("e", 0)), ifMod(0, put("a", 0))),
			"7; a=new 7 7 1 0; " + oldB + "; " + oldD + "; e=new 6 6 1 0",
		},
		"update twice":      {logOf(ifMod(3, put("b", 0)), ifMod(6, put("b", 0))), "7; b=new 2 7 4 0; " + oldD},
		"conflict":          {logOf(ifMod(2, put("b", 0)), ifMod(0, put("b", 0))), "5; " + oldB + "; " + oldD},
		"delete":            {logOf(ifMod(3, remove("b", "")), remove("b", "")), "6; " + oldD},
		"recreate":          {logOf(remove("b", ""), put("b", 0)), "7; b=new 7 7 1 0; " + oldD},
		"grant":             {logOf(put("b", 8), grant, put("b", 8)), "6; b=new 2 6 3 8; " + oldD},
		"revoke":            {logOf(put("c", 7), revoke, put("c", 7)), "7; " + oldB},
		"detach from lease": {logOf(put("d", 0), revoke), "6; " + oldB + "; d=new 5 6 2 0"},
		"no writes":         {logOf(nil, &request{Alarm: &pb.AlarmRequest{}}), "5; " + oldB + "; " + oldD},
	} {
		f := database()
		rest, err := Apply(t.Context(), f, c.entries)
		if got := describe(t, f); got != c.want || len(rest) > 0 || err != nil {
			t.Errorf("%s: got %s, %d entries left, %v; want %s", name, got, len(rest), err, c.want)
		}
	}
}

func TestApply_StopsInDoubt(t *testing.T) {
	const none, first = "5; " + oldB + "; " + oldD, "6; " + oldD
	second := func(r *request) func(*etcddb.File, []Entry) {
		return func(_ *etcddb.File, entries []Entry) { entries[1].Request = r }
	}
	comparesValue := ifMod(0, put("x", 0))
	comparesValue.Txn.Compare[0].Target = pb.Compare_VALUE
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: comparesValue.Txn}}

	for name, c := range map[string]struct {
		change func(*etcddb.File, []Entry)
		want   string
	}{
		"alarm":          {func(f *etcddb.File, _ []Entry) { f.HasAlarm = true }, none},
		"authentication": {func(f *etcddb.File, _ []Entry) { f.Header.Access = &snapshot.Access{Enabled: true} }, none},
		"older database": {func(f *etcddb.File, _ []Entry) { f.Index-- }, none},
		"discarded term": {func(f *etcddb.File, _ []Entry) { f.Term++ }, none},
		"gap":            {func(_ *etcddb.File, entries []Entry) { entries[1].Index++ }, first},
		"new alarm":      {second(&request{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE}}), first},
		"auth enable":    {second(&request{AuthEnable: &pb.AuthEnableRequest{}}), first},
		"range":          {second(remove("a", "z")), first},
		"value":          {second(comparesValue), first},
		"nested":         {second(&request{Txn: &pb.TxnRequest{Failure: []*pb.RequestOp{nested}}}), first},
		"ignore_value":   {second(&request{Put: &pb.PutRequest{Key: []byte("d"), IgnoreValue: true}}), first},
	} {
		f, entries := database(), logOf(remove("b", ""), put("x", 0), put("y", 0))
		c.change(f, entries)
		rest, err := Apply(t.Context(), f, entries)

		f.Header.Access = nil
		wantLeft := map[string]int{none: 3, first: 2}[c.want]
		if got := describe(t, f); got != c.want || len(rest) != wantLeft || err != nil {
			t.Errorf("%s: got %s, %d entries left, %v; want %s, %d", name, got, len(rest), err, c.want, wantLeft)
		}
	}
}
