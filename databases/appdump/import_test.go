package appdump

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	. "kineshim/postgres/pgfixture"
	pb "kineshim/proto"
	"kineshim/testkit/testenv"
)

func pgDump(t *testing.T, ctx context.Context, n *Node, database string, args ...string) string {
	t.Helper()
	conninfo, _, err := n.SuperuserConninfo(ctx, "test", 0)
	Check(t, "connection string", err)

	var out strings.Builder
	args = append(args, "--dbname="+conninfo+" dbname="+database)
	Check(t, "pg_dump", n.Server.Run(ctx, pgexec.Program{Name: "pg_dump", Args: args, Out: &out}))
	return out.String()
}

func importShop(ctx context.Context, d Databases, dump string) (notes string, _ error) {
	r := &pb.ImportDatabaseRequest{Name: "shop", Source: "shop", Replace: true}
	all, err := d.Import(ctx, r, strings.NewReader(dump))
	return strings.Join(all, "\n"), err
}

func expectVerified(t *testing.T, ctx context.Context, d Databases, dump []byte) {
	t.Helper()
	r, err := d.Try(ctx, &pb.RestoreDatabaseRequest{Name: "shop"}, bytes.NewReader(dump))
	if err != nil || r.Failure != "" || len(r.Skipped) > 0 {
		t.Errorf("Try() = %v, %v; want no failure and nothing skipped", r, err)
	}
}

func TestLoads_OmitUpgradePublication(t *testing.T) {
	ctx := Context(t)
	n, _ := primaryWithAtlas(t, ctx)
	d := listing(n, "atlas")
	const own = postgres.UpgradePublication + "_own"
	Check(t, "create", n.EnsureApplication(ctx, shopWith("atlas"), password))
	login(t, ctx, n, shop, `CREATE TABLE t AS SELECT 1 AS n; CREATE PUBLICATION `+own)
	n.In(ctx, "shop", `CREATE PUBLICATION `+postgres.UpgradePublication+` FOR TABLE public.t, public.maps`)
	saved := dump(t, ctx, d)
	expectWritable := func() {
		t.Helper()
		session := login(t, ctx, n, shop, `UPDATE t SET n = 2`)
		if got := Value(t, ctx, session, `SELECT string_agg(pubname, ' ') FROM pg_publication`); got != own {
			t.Errorf("publications = %q, want %q", got, own)
		}
	}

	expectVerified(t, ctx, d, saved)
	Check(t, "restore", restore(ctx, d, "shop", bytes.NewReader(saved)))
	expectWritable()

	if notes, err := importShop(ctx, d, string(saved)); notes != "" || err != nil {
		t.Errorf("Import() = %q, %v; want no notes", notes, err)
	}
	expectWritable()
}

func TestImport_NamesTerminalAndLocale(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	d := databases(n, true)
	plain, custom := pgDump(t, ctx, n, "shop"), pgDump(t, ctx, n, "shop", "--format=custom")
	terminal := strings.NewReplacer("\n", "\r\n").Replace

	const warning = "WARNING:  database \"shop\" has a collation version mismatch\n"
	for _, dump := range []string{warning + plain, custom, pgDump(t, ctx, n, "shop", "--format=tar")} {
		_, err := importShop(ctx, d, terminal(dump))
		expectError(t, err, "without -t")
	}

	cluster := "-- PostgreSQL database cluster dump\n" +
		"CREATE DATABASE shop WITH LOCALE = 'de_DE.utf8';\n\\connect shop\n" + plain +
		"CREATE DATABASE wiki WITH LOCALE = 'C';\n-- PostgreSQL database cluster dump complete\n"
	for want, dump := range map[string]string{
		"doesn't name its locale": terminal(plain),
		`by the locale "X"`:       strings.Replace(custom, "LC_COLLATE = 'C'", "LC_COLLATE = 'X'", 1),
		"--locale de_DE.UTF-8":    cluster,
	} {
		if notes, err := importShop(ctx, d, dump); !strings.Contains(notes, want) || err != nil {
			t.Errorf("Import() = %q, %v; want a note with %q", notes, err, want)
		}
	}
}

func TestSortOrderNote_OnlyIfOrderMayDiffer(t *testing.T) {
	const icu = "LOCALE_PROVIDER = icu LOCALE = 'C' ICU_LOCALE = 'sv-SE'"
	for _, c := range []struct{ options, collate, wantEnd string }{
		{"LOCALE = 'C.UTF-8'", "C", ""},
		{"LC_COLLATE = 'POSIX' LC_CTYPE = 'en_US.utf8'", "C", ""},
		{"LOCALE_PROVIDER = builtin LOCALE = 'en_US.utf8' BUILTIN_LOCALE = 'C.UTF-8'", "C", ""},
		{"LOCALE_PROVIDER = libc LOCALE = 'en_US.utf8'", "C", "--locale en_US.UTF-8"},
		{"LOCALE_PROVIDER = libc LOCALE = 'en_US.utf8'", "en_US.UTF-8", ""},
		{"LOCALE = 'C'", "en_US.UTF-8", "create NAME"},
		{"LOCALE = 'English_United States.1252'", "C", "--locale LOCALE"},
		{icu, "C", "--locale sv_SE.UTF-8"},
		{icu, "sv_SE.UTF-8", "No closer locale is supported."},
	} {
		target := postgres.Application{Locale: postgres.Locale{Collate: c.collate}}
		got := sortOrderNote("CREATE DATABASE shop WITH "+c.options, target)
		if (got == "") != (c.wantEnd == "") || !strings.HasSuffix(got, c.wantEnd) {
			t.Errorf("%s into %s: note = %q, want the ending %q", c.options, c.collate, got, c.wantEnd)
		}
	}
}

func TestImport_PostGISImage(t *testing.T) {
	testenv.Long(t, "release-check")
	ctx := t.Context()
	n := primaryWithShop(t, ctx)
	if _, err := n.Conf.Packages().Resolve("postgis_tiger_geocoder"); err != nil {
		testenv.Lacks(t, "needs PostGIS: %v", err)
	}

	n.SQL(ctx, `CREATE DATABASE image`)
	conninfo, _, err := n.SuperuserConninfo(ctx, "test", 0)
	Check(t, "connection string", err)
	Check(t, "fill the source", n.Server.Run(ctx, pgexec.Program{Name: "psql", Args: []string{
		"-X", "--dbname=" + conninfo + " dbname=image options=-csearch_path=public", "-c",
		`CREATE EXTENSION postgis; CREATE EXTENSION postgis_topology; CREATE EXTENSION fuzzystrmatch;
		CREATE EXTENSION postgis_tiger_geocoder; SELECT topology.CreateTopology('roads');
		CREATE TABLE public.places AS SELECT st_point(10, 60) AS p; CREATE INDEX ON places USING gist (p)`,
	}}))
	plain := pgDump(t, ctx, n, "image")

	t.Log("following the advice of each failed import")
	var listed []string
	for range 4 {
		_, err = importShop(ctx, listing(n, listed...), plain)
		advice := regexp.MustCompile(`create shop --extension (\w+)$`).FindStringSubmatch(fmt.Sprint(err))
		if advice == nil {
			break
		}
		listed = append(listed, advice[1])
	}
	Check(t, fmt.Sprint("import with ", listed), err)
	expectVerified(t, ctx, listing(n, listed...), dump(t, ctx, listing(n)))

	t.Log("following the manual")
	listed = []string{"postgis", "postgis_topology", "postgis_tiger_geocoder"}
	d := listing(n, listed...)
	_, err = importShop(ctx, d, plain)
	Check(t, "import", err)
	Check(t, "restore", restore(ctx, d, "shop", bytes.NewReader(dump(t, ctx, d))))

	t.Log("an update") // PostGIS has one script for all older versions
	version := n.Value(ctx, `SELECT default_version FROM pg_available_extensions WHERE name = 'postgis'`)
	n.In(ctx, "shop", `UPDATE pg_extension SET extversion = '3.3.0' WHERE extname LIKE 'postgis%'`)
	for _, name := range listed {
		Check(t, "update "+name, n.EnsureApplication(ctx, shopWith(name+"@"+version), password))
	}

	session := login(t, ctx, n, shop, `SELECT nextval('topology.topology_id_seq')`)
	got := Value(t, ctx, session, `SELECT concat_ws(' ', st_astext(p), name,
		(SELECT min(extversion) FROM pg_extension WHERE extname LIKE 'postgis%')) FROM places, topology.topology`)
	if want := "POINT(10 60) roads " + version; got != want {
		t.Errorf("content = %q, want %q", got, want)
	}
}
