package member

import (
	"slices"
	"testing"
	"time"

	"kineshim/internal/record"
)

func TestEnrol_RejectsAbandonedMember(t *testing.T) {
	ids := testIdentities()
	r := record.Record{}
	next, err := r.Apply(record.Command{
		Kind: record.Init, By: "a", Node: "a", ClusterID: ids["a"].ClusterID, SystemID: 7, Members: ids["a"].Members(),
	})
	if err != nil {
		t.Fatal(err)
	}
	next, err = next.Apply(record.Command{Kind: record.Alone, Epoch: 1, By: "a", Node: "a", ServerID: "a-2"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ids["a"].Enrol(&next, "w", func(string) string { return "" }); err == nil {
		t.Error("a member that was given up is enrolled")
	}
	id, err := ids["a"].Enrol(&next, "a", func(name string) string { return name + ":9" })
	if err != nil || id.Generation != 1 || id.GenerationID != "a-2" || len(id.Voters()) != 1 || id.Peers[2].Raft != "w:9" {
		t.Errorf("%+v, %v", id, err)
	}
}

func TestIdentityIsReplacedOnlyByALaterOne(t *testing.T) {
	dir := t.TempDir()
	old := testIdentity()
	if err := old.Save(dir); err != nil {
		t.Fatal(err)
	}
	renewed := func(incarnation uint64, server string) Identity {
		id := old
		id.Peers = slices.Clone(old.Peers)
		id.ServerID, id.Incarnation, id.Peers[1].ServerID = server, incarnation, server
		return id
	}
	second, third := renewed(2, "b-22222222"), renewed(3, "b-33333333")
	other := renewed(4, "b-44444444")
	other.ClusterID = "another"
	if err := third.Save(dir); err != nil {
		t.Fatal(err)
	}
	for _, id := range []Identity{old, second, other} {
		if err := id.Save(dir); err == nil {
			t.Errorf("%s, incarnation %d of cluster %s, was put in the place of incarnation 3",
				id.ServerID, id.Incarnation, id.ClusterID)
		}
	}
	if got, err := LoadIdentity(dir); err != nil || got.ServerID != third.ServerID {
		t.Errorf("%+v, %v", got, err)
	}
	if a, b := old.LogDir("/d", "/d/raft"), third.LogDir("/d", "/d/raft"); a != "/d/raft" || b != "/d/raft-b-33333333" {
		t.Error(a, b)
	}
}

func TestAllAddressesOfADataNodeMoveTogether(t *testing.T) {
	b := Peer{
		Name: "b", Role: record.Data, Raft: "192.168.1.11:2384", Peer: "192.168.1.11:2383",
		Postgres: "db.lan:5433",
	}
	ids := Found("a", time.Second, []Peer{
		{
			Name: "a", Role: record.Data, Raft: "192.168.1.10:2384", Peer: "192.168.1.10:2383",
			Postgres: "192.168.1.10:5433",
		},
		b, {Name: "w", Role: record.Witness, Raft: "192.168.1.12:2384"},
	})
	r := record.Record{ClusterID: ids[0].ClusterID, Primary: "a", Members: ids[0].Members()}
	for _, c := range []struct{ address, raft, peer, postgres string }{
		{"", b.Raft, b.Peer, b.Postgres},
		{"192.168.1.11:9999", "192.168.1.11:9999", b.Peer, b.Postgres},
		{"192.168.1.99:2384", "192.168.1.99:2384", "192.168.1.99:2383", b.Postgres},
	} {
		r.Members[1].Address = c.address
		id, err := ids[0].Enrol(&r, "b", func(string) string { return "" })
		got, _ := id.PeerByName("b")
		if err != nil || got.Raft != c.raft || got.Peer != c.peer || got.Postgres != c.postgres {
			t.Errorf("moved to %q: %+v, %v", c.address, got, err)
		}
	}
}
