package kinetable

import "testing"

// These are rows as kine 0.16.6, 0.16.7 and 0.17.3 to 0.17.6 write them: without create_revision if
// they create a key, and with one if they delete it. Up to 0.17.5, an update of a missing key
// succeeds, too.
func TestLoad_ReadsRowsOfNewKine(t *testing.T) {
	server, database := testDatabase(t)
	admin := server.Admin(t, database)
	startKine(t, server, database).stop()
	run(t, admin, `INSERT INTO kine (id, name, created, deleted, create_revision, prev_revision, lease, value, old_value)
		VALUES
		(3, '/a', 1, 0, NULL, 0, 0, 'one', NULL), (4, '/a', 0, 0, 3, 3, 0, 'two', 'one'),
			(5, '/a', 0, 1, 3, 4, 0, NULL, 'two'),
		(6, '/a', 1, 0, NULL, 5, 60, 'three', NULL), (7, '/b', 0, 0, NULL, 0, 0, 'b', NULL)`)
	want := []LoadedRow{
		{ID: 2, Revision: 2, Key: "/registry/health", Created: true, Version: 1, Size: 17},
		{ID: 3, Revision: 3, Key: "/a", Created: true, Version: 1, Size: 3},
		{ID: 4, Revision: 4, Key: "/a", CreateRevision: 3, CreateID: 3, PrevID: 3, Size: 3},
		{ID: 5, Revision: 5, Key: "/a", Deleted: true, PrevID: 4},
		{ID: 6, Revision: 6, Key: "/a", Created: true, PrevID: 5, Version: 1, TTL: 60, Size: 5},
		{ID: 7, Revision: 7, Key: "/b", Size: 1},
	}
	s := openStore(t, server, database)
	rows, meta := load(t, s)
	expectEqual(t, "meta", meta, Meta{LastID: 7, Revision: 7})
	expectEqual(t, "rows", rows, want)
	reader := OpenReader(Config{DSN: server.DSN(database)})
	defer reader.Close()
	rows = nil
	if _, err := reader.Load(t.Context(), func(r LoadedRow) error { rows = append(rows, r); return nil }); err != nil {
		t.Fatal(err)
	}
	expectEqual(t, "rows of a reader", rows, want)
	history, err := s.History(t.Context(), 2, 7, 10)
	if err != nil || len(history) != 5 {
		t.Errorf("history: %v, %v", history, err)
	}
}

func TestSetCreateRevisions_MakesTableReadableByOldKine(t *testing.T) {
	server, database := testDatabase(t)
	admin := server.Admin(t, database)
	if err := SetCreateRevisions(t.Context(), server.DSN(database)); err != nil {
		t.Fatalf("without a table: %v", err)
	}
	if err := SetCreateRevisions(t.Context(), server.DSN("missing")); err != nil {
		t.Fatalf("without a database: %v", err)
	}
	startKine(t, server, database).stop()
	for id := range int64(2) { // the second time by the index
		run(t, admin, "INSERT INTO kine VALUES ($1, '/' || $1::bigint, 1, 0, NULL, 0, 0, 'x', NULL)", 3+id)
		if err := SetCreateRevisions(t.Context(), server.DSN(database)); err != nil {
			t.Fatal(err)
		}
		equal(t, "rows without a create_revision",
			one[int64](t, admin, "SELECT count(*) FROM kine WHERE create_revision IS NULL"), 0)
	}
	equal(t, "keys", startKine(t, server, database).list(t, "/"),
		map[string]string{"/3": "x 3 3", "/4": "x 4 4", "/registry/health": `{"health":"true"} 2 2`})
}
