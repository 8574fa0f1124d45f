package appdump

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/internal/config"
	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	. "kineshim/postgres/pgfixture"
	pb "kineshim/proto"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/testenv"
)

// atlas is like PostGIS: it needs a superuser, isn't relocatable, and has a configuration table.
var atlas = map[string]string{
	"atlas.control": "default_version = '2'\nrequires = 'cube'\n",
	"atlas--1.sql": `CREATE TABLE maps (id serial PRIMARY KEY, name text); CREATE SCHEMA atlas_internal;
		CREATE VIEW atlas_internal.labels AS SELECT upper('one'::varchar);
		SELECT pg_extension_config_dump('maps', ''); SELECT pg_extension_config_dump('maps_id_seq', '');`,
	"atlas--1--2.sql": `CREATE VIEW edition AS SELECT upper('two'::varchar);`,
	"legend.control":  "default_version = '1'\nrequires = atlas\nschema = legend\n",
	"legend--1.sql":   `CREATE VIEW symbols AS TABLE maps;`,
	"vchord.control":  "default_version = '1'\n",
	"vchord--1.sql":   `SELECT 1 / strpos(current_setting('shared_preload_libraries'), 'vchord');`,

	// Like PostGIS's geocoder, compass uses the session's initial search path, and then the database's.
	"compass.control": "default_version = '1'\nrequires = atlas\nschema = compass\n",
	"compass--1.sql": `SELECT set_config(name, reset_val, false) FROM pg_settings WHERE name = 'search_path';
		CREATE VIEW compass.initial AS SELECT upper('one'::varchar) FROM edition;
		SELECT set_config('search_path', split_part(s, '=', 2), false) FROM pg_db_role_setting, unnest(setconfig) s
			WHERE s LIKE 'search_path=%' AND setrole = 0;
		CREATE VIEW compass.stored AS SELECT upper('two'::varchar);
		GRANT SELECT ON compass.initial, compass.stored TO PUBLIC;`,
}

// primaryWithAtlas returns a primary with its own installation.
func primaryWithAtlas(t *testing.T, ctx context.Context) (*Node, *pgtest.Copy) {
	testenv.Slow(t, "starts PostgreSQL")
	pgtest.Require(t)
	bin, err := pgexec.FindBinDir("", "")
	Check(t, "find PostgreSQL", err)
	root := TempDir(t)
	own, err := pgtest.CopyAt(bin, root)
	Check(t, "copy", err)
	Check(t, "copy", own.Make())
	for _, name := range []string{"pg_dump", "pg_restore"} {
		Check(t, name, os.Symlink(filepath.Join(bin, name), filepath.Join(own.Programs, name)))
	}
	out, err := exec.Command(filepath.Join(bin, "pg_config"), "--sharedir").Output()
	Check(t, "pg_config", err)
	share := strings.TrimSpace(string(out))
	Check(t, "unlink", os.Remove(root+share))
	Check(t, "link the files", exec.Command("cp", "-rs", share, root+share).Run())
	for name, text := range atlas {
		Check(t, name, os.WriteFile(filepath.Join(root+share, "extension", name), []byte(text), 0o644))
	}
	n := NewNode(t, testenv.Port(t), 1, withApplications, func(c *postgres.Config) { c.BinDir = own.Programs })
	n.WithData(ctx).StartPrimary(ctx, 1)
	return n, own
}

func shopWith(extensions ...string) postgres.Application {
	a := shop
	a.Extensions = extensions
	return a
}

func listing(n *Node, extensions ...string) Databases {
	d := databases(n, true)
	d.Applications = func() []config.Application {
		return []config.Application{{Name: shop.Database, User: shop.User, Connections: 9, Extensions: extensions}}
	}
	return d
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestExtensions_AreRestoredOnlyIfListed(t *testing.T) {
	ctx := Context(t)
	n, _ := primaryWithAtlas(t, ctx)
	all := []string{"earthdistance", "legend", "pg_stat_statements", "uuid-ossp"}
	Check(t, "create", n.EnsureApplication(ctx, shopWith(all...), password))
	if _, used, err := listing(n).Inspect(ctx, "shop"); used || err != nil {
		t.Errorf("a recovery would skip the new database: %v", err)
	}
	login(t, ctx, n, shop, `CREATE SCHEMA "My Types"; CREATE EXTENSION citext SCHEMA "My Types";
		CREATE TABLE t AS SELECT 1.0::float8 AS x, 'a'::"My Types".citext; CREATE INDEX ON t USING gist (ll_to_earth(x, x));
		INSERT INTO maps (name) VALUES ('Oslo'); ALTER EXTENSION earthdistance UPDATE`)
	saved := dump(t, ctx, listing(n))
	expectError(t, restore(ctx, listing(n, all[1:]...), "shop", bytes.NewReader(saved)), "Add earthdistance to")
	r, err := listing(n, all...).Try(ctx, &pb.RestoreDatabaseRequest{Name: "shop"}, bytes.NewReader(saved))
	if err != nil || r.Failure != "" || len(r.Skipped) > 0 {
		t.Errorf("verify: %v, %v", r, err)
	}
	Check(t, "restore", restore(ctx, listing(n, append(all, "citext")...), "shop", bytes.NewReader(saved)))
	session := login(t, ctx, n, shop, ``)
	if got := Value(t, ctx, session, `SELECT name || nextval('maps_id_seq') FROM maps`); got != "Oslo2" {
		t.Errorf("the configuration table has %s", got)
	}
	renamed := shopWith(all...)
	renamed.User = "manager"
	Check(t, "change the user", n.EnsureApplication(ctx, renamed, password))
}

// The settings no longer accept dblink for a database that is created again.
func TestRestore_KeepsConnectingExtensions(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	const installed = `SELECT concat(max(extnamespace::regnamespace::text)) FROM pg_extension WHERE extname = 'dblink'`
	login(t, ctx, n, shop, `CREATE SCHEMA remote; COMMENT ON SCHEMA remote IS
		'CREATE EXTENSION IF NOT EXISTS dblink WITH SCHEMA remote;'; CREATE TABLE "x
1; 3079 1 EXTENSION - dblink 
" ()`)
	imitation := dump(t, ctx, listing(n))
	n.In(ctx, "shop", `CREATE EXTENSION dblink SCHEMA remote`)
	original := dump(t, ctx, listing(n))

	for want, saved := range map[string][]byte{"": imitation, "remote": original} {
		Check(t, "restore", restore(ctx, listing(n), "shop", bytes.NewReader(saved)))
		if got := n.ValueIn(ctx, "shop", installed); got != want {
			t.Errorf("dblink is in the schema %q, want %q", got, want)
		}
	}
}

func TestExtensions_ScriptsDontSeeTheOwnersObjects(t *testing.T) {
	ctx := Context(t)
	n, _ := primaryWithAtlas(t, ctx)
	ensure := func(extensions ...string) error { return n.EnsureApplication(ctx, shopWith(extensions...), password) }
	expect := func(query, want string) {
		t.Helper()
		if got := n.ValueIn(ctx, "shop", query); got != want {
			t.Errorf("%s: %s, want %s", query, got, want)
		}
	}
	Check(t, "create", ensure())
	login(t, ctx, n, shop, `CREATE FUNCTION upper(varchar) RETURNS text RETURN 'mine'; CREATE EXTENSION cube;
		ALTER EXTENSION cube ADD FUNCTION upper(varchar); ALTER DATABASE shop SET role = clerk`)
	expectError(t, ensure("atlas"), "ALTER EXTENSION ... DROP")
	login(t, ctx, n, shop, `ALTER EXTENSION cube DROP FUNCTION upper(varchar)`)
	expectError(t, ensure("absent", "atlas"), "absent is not installed")
	expect(`TABLE atlas_internal.labels`, "ONE")

	n.In(ctx, "shop", `DROP EXTENSION atlas`, `CREATE EXTENSION atlas SCHEMA public VERSION '1'`)
	expect(`TABLE atlas_internal.labels`, "mine") // without the isolation
	expectError(t, ensure("atlas@3"), "has version 2")
	for _, step := range [][2]string{{"atlas", "1"}, {"atlas@1", "1"}, {"atlas@2", "2"}, {"atlas@1", "2"}} {
		Check(t, step[0], ensure(step[0]))
		expect(`SELECT extversion FROM pg_extension WHERE extname = 'atlas' AND NOT extrelocatable`, step[1])
	}
	expect(`TABLE public.edition`, "TWO")
}

func TestExtensions_StartWithoutABrokenLibrary(t *testing.T) {
	ctx := Context(t)
	n, own := primaryWithAtlas(t, ctx)
	const name = "pg_stat_statements"
	Check(t, "configure", n.Reconfigure(ctx, nil, []postgres.Application{shopWith(name)}))
	library := filepath.Join(own.Modules, name+".so")
	restart := func(loaded, leftOut bool) {
		t.Helper()
		Check(t, "stop", n.StopImmediate(ctx))
		Check(t, "start", n.Start(ctx, nil))
		got := n.Value(ctx, `SHOW shared_preload_libraries`)
		if strings.Contains(got, name) != loaded || n.Conf.IsLeftOut(name) != leftOut {
			t.Errorf("loaded %s, left out: %t", got, n.Conf.IsLeftOut(name))
		}
	}
	Check(t, "remove", os.Rename(library, library+".saved"))
	restart(false, false)
	expectError(t, listing(n, name).CheckPackages(ctx, "shop"), name+".so is missing")
	Check(t, "truncate", os.WriteFile(library, nil, 0o755))
	restart(false, true)
	Check(t, "reinstall", os.Rename(library+".saved", library))
	restart(true, false)
}

// After init --from, the settings arrive when PostgreSQL is already running.
func TestExtensions_RestoreAsksForARestartToPreload(t *testing.T) {
	ctx := Context(t)
	n, own := primaryWithAtlas(t, ctx)
	Check(t, "install", os.Symlink("cube.so", filepath.Join(own.Modules, "vchord.so")))
	Check(t, "create", n.EnsureApplication(ctx, shop, password))
	saved := dump(t, ctx, listing(n))
	Check(t, "configure", n.Reconfigure(ctx, nil, []postgres.Application{shopWith("vchord")}))
	expectError(t, restore(ctx, listing(n, "vchord"), "shop", bytes.NewReader(saved)), "first restart kineshim")
	Check(t, "stop", n.StopImmediate(ctx))
	n.StartPrimary(ctx, 2)
	Check(t, "restore", restore(ctx, listing(n, "vchord"), "shop", bytes.NewReader(saved)))
}
