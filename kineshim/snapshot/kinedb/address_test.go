package kinedb

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"kineshim/testkit/pgtest"
)

func TestParsePostgres_ReadsAsKine(t *testing.T) {
	t.Setenv("PGDATABASE", "ignored")
	t.Setenv("PGPASSWORD", "env")
	for address, want := range map[string]string{
		"postgres://":                                      "postgres postgres localhost kubernetes",
		"postgresql://k3s@db":                              "k3s env db kubernetes",
		"postgres://k3s:p@ss@word@db:5432/":                "k3s p@ss@word db kubernetes",
		"postgres://k3s@azure:p%40ss@db/k3s":               "k3s@azure p@ss db k3s",
		"postgres://k3s:p/a?s#s 100%@db/k3s":               "k3s p/a?s#s 100% db k3s",
		"postgres://k3s:p@[2001:db8::1]:5432/k3s":          "k3s p 2001:db8::1 k3s",
		"postgres://db/k3s?user=a&user=b&password=top@sec": "a top@sec db k3s",
	} {
		u, err := parsePostgres(address)
		if err != nil {
			t.Errorf("%s: %v", address, err)
			continue
		}
		c, err := pgx.ParseConfig(u.String())
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join([]string{c.User, c.Password, c.Host, c.Database}, " "); got != want {
			t.Errorf("%s: %s, want %s", address, got, want)
		}
	}
}

func TestTLSFiles_AddressWins(t *testing.T) {
	for query, want := range map[string]string{
		"":                "sslmode=verify-full&sslrootcert=ca",
		"sslmode=require": "sslmode=require&sslrootcert=ca",
		"sslrootcert=own": "sslrootcert=own",
	} {
		u, err := parsePostgres("postgres://db/k3s?" + query)
		if err != nil {
			t.Fatal(err)
		}
		if (&TLSFiles{CA: "ca"}).addTo(u); u.RawQuery != want {
			t.Errorf("%s: %s, want %s", query, u.RawQuery, want)
		}
	}
}

func TestNames_HaveNoPassword(t *testing.T) {
	for address, want := range map[string]string{ // "": refused
		"postgres://k3s:secret@db.example:5432/k3s?sslmode=require": "postgres://db.example:5432/k3s",
		"postgres://db.example/k3s?user=k3s&password=top@secret":    "postgres://db.example/k3s",
		"postgres://k3s:top%40secret@a:5432,b:5432/k3s":             "postgres://a:5432,b:5432/k3s",
		"postgres://k3s:sec?ret@db.example/k3s":                     "postgres://db.example/k3s",
		"postgres://k3s:secret@/k3s?host=/var/run/postgresql":       "postgres:///k3s",
		"postgres://k3s:123/secret@db/k3s":                          "",
		"postgres://k3s:top@secret/x@db/k3s":                        "",
		"postgres://k3s:top@secret#x@db/k3s":                        "",
		"postgres://k3s:top@secret?x=y@db/k3s":                      "",
		"postgres://db:port/k3s?password=top@secret":                "",
		"mysql://": "mysql://unix(/var/run/mysqld/mysqld.sock)/kubernetes",
		"mysql://k3s:secret?@tcp(db:3306)/K3s?parseTime=true":  "mysql://tcp(db:3306)/K3s",
		"mysql://k3s:top@secret/@tcp(db:3306)/k3s?charset=u@8": "mysql://tcp(db:3306)/k3s",
		"mysql://k3s:top/secret@tcp(db)":                       "mysql://tcp(db:3306)/kubernetes",
		"mysql://k3s:secret@unix(/run/mysqld.sock)":            "mysql://unix(/run/mysqld.sock)/kubernetes",
		"mysql://k3s:secret@db:3306/k3s":                       "",
		"mysql://k3s:secret(x)/k3s":                            "",
	} {
		got, err := PostgresName(address)
		if rest, ok := strings.CutPrefix(address, "mysql://"); ok {
			got, err = MySQLName(rest, false)
		}
		if got != want || (err != nil) != (want == "") || err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%s is named %q (%v), want %q", address, got, err, want)
		}
	}
	if got, _ := MySQLName("", true); got != "mysql://tcp(127.0.0.1:3306)/kubernetes" {
		t.Errorf("with TLS: %s", got)
	}
}

func TestOpenPostgres_FoldsDatabaseName(t *testing.T) {
	server := pgtest.New(t)
	if err := server.Exec("ALTER ROLE " + pgtest.Role + " PASSWORD 'p@ss@word'"); err != nil {
		t.Fatal(err)
	}
	revisions := map[string]string{"k3sprod": "7", "K3sProd": "8", "OnlyMixed": "9"}
	for name, revision := range revisions {
		if err := server.CreateDatabase(name); err != nil {
			t.Fatal(err)
		}
		_, err := server.Admin(t, name).Exec(t.Context(), `CREATE TABLE kine (id int, name text, created int,
			deleted int, create_revision int, prev_revision int, lease int, value bytea, old_value bytea);
			GRANT SELECT ON kine TO PUBLIC; INSERT INTO kine VALUES (`+revision+`, '/a', 1, 0, 0, 0, 0, 'v')`)
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]int64{"K3sProd": 7, "OnlyMixed": 9} {
		address := strings.Replace(server.DSN(name), ":"+pgtest.Password+"@", ":p@ss@word@", 1)
		c, closer, err := OpenPostgres(t.Context(), address, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := closer.Close(); err != nil || c.Header.Revision != want {
			t.Errorf("%s: revision %d, want %d; %v", name, c.Header.Revision, want, err)
		}
	}
}
