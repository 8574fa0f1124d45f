package kinetable

import (
	"maps"
	"slices"
	"testing"
)

// Plain kine takes over a table whose tombstone omits the deleted value.
func TestOmitOld_KineContinues(t *testing.T) {
	server, database := testDatabase(t)
	s := openStore(t, server, database)
	load(t, s)
	write(t, s, Batch{Rows: []Row{
		{ID: 2, Revision: 2, Key: "/a/kept", Created: true, Version: 1, Value: []byte("1")},
		{ID: 3, Revision: 3, Key: "/a/gone", Created: true, Version: 1, Value: []byte("2")},
		{ID: 4, Revision: 4, Key: "/a/gone", Deleted: true, PrevID: 3, OmitOld: true},
	}})
	s = reopen(t, s, server, database)
	if rows, _ := load(t, s); !rows[2].Deleted || rows[2].Created || !rows[2].OldOmitted || rows[2].PrevID != 3 {
		t.Errorf("loaded as %+v", rows[2])
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	k := startKine(t, server, database)
	keys := func() []string { return slices.Sorted(maps.Keys(k.list(t, "/a/"))) }
	expectEqual(t, "keys", keys(), []string{"/a/kept"})
	// An empty previous value would reach Kubernetes as an object that it can't decode.
	if events := (<-k.backend.Watch(t.Context(), 4).Eventc).Events; !events[0].Delete || events[0].PrevKV != nil {
		t.Errorf("event %+v", events[0])
	}
	last := k.create(t, "/a/last", "3")
	if _, err := k.backend.Compact(t.Context(), last); err != nil {
		t.Fatal(err)
	}
	admin := server.Admin(t, database)
	equal(t, "rows of the deleted key", one[int64](t, admin, "SELECT count(*) FROM kine WHERE name = '/a/gone'"), 0)
	k.create(t, "/a/gone", "4")
	expectEqual(t, "keys", keys(), []string{"/a/gone", "/a/kept", "/a/last"})
}
