package databases

import (
	"errors"
	"strconv"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/pgfixture"
	pb "kineshim/proto"
)

func TestDrop_RefusalKeepsData(t *testing.T) {
	f := newFixture(t)
	f.create(&pb.CreateDatabaseRequest{Name: "shop"})
	intact := state{entries: "shop", databases: "shop", users: "shop"}

	for _, name := range []string{postgres.Database, "postgres", "template1", "", "SHOP", "sho", "%", `shop"`} {
		expectError(t, f.drop(name), "no database "+strconv.Quote(name))
	}
	f.expect("after wrong names", intact)

	for reason, fault := range map[string]faults{
		errNoPrimary.Error(): {standby: true},
		"upgrade":            {upgrading: true},
		"injected refusal":   {refusal: errors.New("injected refusal")},
	} {
		f.faults = fault
		expectError(t, f.drop("shop"), reason)
		f.expect(reason, intact)
	}

	// While the entry is in effect, a dropped database would be created again, without its data.
	f.faults = faults{reloadFails: true}
	expectError(t, f.drop("shop"), "isn't in effect")
	f.expect("after a failed reload", state{databases: "shop", users: "shop"})

	f.faults = faults{}
	f.apply(f.ctx)
	pgfixture.Check(t, "repeat the drop", f.drop("shop"))
	f.expect("after the repeated drop", state{})
}

func TestDrop_KeepsUserUntilItsLastDatabase(t *testing.T) {
	f := newFixture(t)
	f.create(&pb.CreateDatabaseRequest{Name: "old", User: "clerk"})
	f.removeEntries()
	f.create(&pb.CreateDatabaseRequest{Name: "shop", User: "clerk"})
	f.create(&pb.CreateDatabaseRequest{Name: "shop-2", User: "clerk"})

	pgfixture.Check(t, "drop shop", f.drop("shop"))
	f.expect("with a configured database left", state{entries: "shop-2", databases: "old shop-2", users: "clerk"})

	pgfixture.Check(t, "drop shop-2", f.drop("shop-2"))
	f.expect("with an unconfigured database left", state{databases: "old", users: "clerk"})

	pgfixture.Check(t, "drop old", f.drop("old"))
	f.expect("with no database left", state{})
}

func TestCreate_RefusalChangesNothing(t *testing.T) {
	f := newFixture(t)
	for reason, r := range map[string]*pb.CreateDatabaseRequest{
		"--listen":            {Name: "shop"},
		`"kubernetes"`:        {Name: postgres.Database, User: "clerk", Listen: listen},
		`"kine"`:              {Name: "shop", User: postgres.KineRole, Listen: listen},
		`"o'neil"`:            {Name: "shop", User: "o'neil", Listen: listen},
		".connections":        {Name: "shop", Connections: -1, Listen: listen},
		"applications.listen": {Name: "shop", Listen: "5432"},
	} {
		_, err := f.Create(f.ctx, r)
		expectError(t, err, reason)
	}
	f.expect("after bad requests", state{})

	f.create(&pb.CreateDatabaseRequest{Name: "shop", User: "clerk"})
	_, err := f.Create(f.ctx, &pb.CreateDatabaseRequest{Name: "shop", User: "other"})
	expectError(t, err, "clerk")
	f.expect("after a change of the owner", state{entries: "shop", databases: "shop", users: "clerk"})
}

func TestCreate_KeepsDataAndPassword(t *testing.T) {
	f := newFixture(t)
	first := f.create(&pb.CreateDatabaseRequest{Name: "shop", User: "clerk"})
	f.pg.In(f.ctx, "shop", `CREATE TABLE orders AS SELECT 7 AS n`)

	for _, r := range []*pb.CreateDatabaseRequest{{Name: "shop"}, {Name: "wiki", User: "clerk"}} {
		if got := f.create(r); got != first {
			t.Errorf("password for %s = %q, want the user's first one, %q", r.Name, got, first)
		}
	}

	second := f.create(&pb.CreateDatabaseRequest{Name: "shop", NewPassword: true})
	if got := f.create(&pb.CreateDatabaseRequest{Name: "wiki"}); got != second || got == first {
		t.Errorf("password for wiki = %q, want shop's new one, %q, instead of %q", got, second, first)
	}

	// Without the entries, only PostgreSQL's verifier of the password remains.
	const verifier = `SELECT rolpassword FROM pg_authid WHERE rolname = 'clerk'`
	f.removeEntries()
	want := f.pg.Value(f.ctx, verifier)
	if got := f.create(&pb.CreateDatabaseRequest{Name: "shop"}); got != "" {
		t.Errorf("password of an adopted database = %q, want none", got)
	}
	if got := f.pg.Value(f.ctx, verifier); got != want {
		t.Errorf("verifier = %q, want %q", got, want)
	}
	if got := f.pg.ValueIn(f.ctx, "shop", `SELECT n FROM orders`); got != "7" {
		t.Errorf("orders has %q, want 7", got)
	}
}
