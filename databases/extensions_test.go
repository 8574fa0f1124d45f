package databases

import (
	"context"
	"errors"
	"strings"
	"testing"

	"kineshim/postgres/admin"
	"kineshim/postgres/pgfixture"
	pb "kineshim/proto"
)

func TestCreate_WithdrawsOnlyItsOwnRejectedExtensions(t *testing.T) {
	f := newFixture(t)
	f.create(&pb.CreateDatabaseRequest{Name: "shop"})
	outcome := func() error { return f.rejection }
	add := func(extensions ...string) error {
		r := &pb.CreateDatabaseRequest{Name: "shop", Extensions: extensions}
		_, err := f.Primary.create(f.ctx, r, func(context.Context, string) error { return outcome() })
		return err
	}
	expect := func(wantListed, wantPresent string) {
		t.Helper()
		listed := strings.Join(extensionsOf(f.current.Applications.Databases, "shop"), " ")
		present := f.pg.ValueIn(f.ctx, "shop", `SELECT string_agg(extname || CASE extname WHEN 'hstore'
			THEN '@' || extversion ELSE '' END, ' ' ORDER BY extname) FROM pg_extension WHERE extname <> 'plpgsql'`)
		if listed != wantListed || present != wantPresent {
			t.Fatalf("listed %q, present %q; want %q, %q", listed, present, wantListed, wantPresent)
		}
	}

	// The functions conflict with those of earthdistance, which requires cube, and of hstore 1.6.
	f.pg.In(f.ctx, "shop", `CREATE EXTENSION hstore SCHEMA public VERSION '1.4'`,
		`CREATE FUNCTION public.earth() RETURNS int RETURN 1`,
		`CREATE FUNCTION public.hstore_hash_extended(public.hstore, int8) RETURNS int RETURN 1`)
	expectError(t, add("earthdistance", "hstore"), "--extension earthdistance was undone")
	expect("hstore", "hstore@1.4")

	pgfixture.Check(t, "update", add("hstore@1.5"))
	pgfixture.Check(t, "repeat without a version", add("hstore"))
	expectError(t, add("hstore@1.8"), "--extension hstore@1.8 was undone")
	expect("hstore@1.5", "hstore@1.5")

	f.pg.In(f.ctx, "shop", `DROP FUNCTION public.hstore_hash_extended`,
		`UPDATE pg_extension SET extversion = 'unknown' WHERE extname = 'hstore'`)
	expectError(t, add("hstore@1.8"), "no update path")
	f.pg.In(f.ctx, "shop", `UPDATE pg_extension SET extversion = '1.5' WHERE extname = 'hstore'`)
	pgfixture.Check(t, "update after the remedy", add("hstore@1.8"))
	expect("hstore@1.8", "hstore@1.8")

	t.Log("a wrong diagnosis drops nothing")
	outcome = func() error { return admin.RejectedExtension{Database: "shop", Entry: "lo"} }
	expectError(t, add("lo"), "was undone")
	expect("hstore@1.8", "hstore@1.8 lo")

	t.Log("an unknown outcome, another database's rejection, and that of an earlier call")
	outcome = func() error {
		return errors.Join(context.DeadlineExceeded, admin.RejectedExtension{Database: "wiki", Entry: "earthdistance"})
	}
	expectError(t, add("earthdistance"), "the entry is stored")
	outcome = func() error { return f.rejection }
	expectError(t, add("earthdistance"), "shimctl config edit")
	expect("hstore@1.8 earthdistance", "hstore@1.8 lo")

	f.reloadFails, f.rejection = true, nil
	expectError(t, add("citext"), "aren't in effect")
}
