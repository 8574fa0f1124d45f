package kinedb

import (
	"slices"
	"strings"
	"testing"

	"kineshim/kineshim/snapshot"
	"kineshim/testkit/pgtest"
)

// TestOpenPostgres_ReadsTables reads tables of an old kine, with and without its index, and one that
// kine has used after kineshim.
func TestOpenPostgres_ReadsTables(t *testing.T) {
	server := pgtest.New(t)
	for name, c := range map[string]struct{ options, create, also, extra string }{
		"old": {options: " TEMPLATE template0 ENCODING 'UTF8' LC_COLLATE 'C.UTF-8' LC_CTYPE 'C.UTF-8'",
			create: `CREATE TABLE kine (id SERIAL PRIMARY KEY, name VARCHAR(630), created INTEGER, deleted INTEGER,
				create_revision INTEGER,
				prev_revision INTEGER, lease INTEGER, value bytea, old_value bytea)`},
		"indexed": {create: `CREATE TABLE kine (id BIGSERIAL PRIMARY KEY, name text, created INTEGER, deleted INTEGER,
				create_revision BIGINT, prev_revision BIGINT, lease INTEGER, value bytea, old_value bytea);
				CREATE INDEX kine_name_id_index ON kine (name, id)`},
		"ours": {create: `CREATE TABLE kine (id BIGSERIAL PRIMARY KEY, name text COLLATE "C", created INTEGER,
			deleted INTEGER,
				create_revision BIGINT, prev_revision BIGINT, lease INTEGER, value bytea, old_value bytea,
				ks_revision bigint, ks_version bigint, ks_create bigint, ks_lease bigint, ks_key bytea);
				CREATE TABLE kineshim_state AS SELECT 0::bigint AS lease_clock_ms, 0::bigint AS identity_upto;
				CREATE TABLE kineshim_lease (id bigint, ttl bigint, expires_ms bigint)`,
			also: `INSERT INTO kine (id, name, created, deleted, value, ks_key)
				VALUES (14, 'kineshim-bytes-00', 1, 0, 'k', '/registry/'::bytea || '\xff'::bytea)`,
			extra: `"/registry/\xff"="k" create 14 mod 14 version 1 lease 0`},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := server.Admin(t, "postgres").Exec(t.Context(),
				"CREATE DATABASE "+name+" OWNER "+pgtest.Role+c.options); err != nil {
				t.Fatal(err)
			}
			db := server.Admin(t, name)
			rows := strings.NewReplacer(`x'00ff'`, `'\x00ff'::bytea`, `'/registry/' || x'fffe'`,
				`'/registry/ü'`).Replace(roughRows)
			for _, s := range []string{c.create, "GRANT SELECT ON ALL TABLES IN SCHEMA public TO " + pgtest.Role, rows, c.also} {
				if _, err := db.Exec(t.Context(), s); err != nil {
					t.Fatalf("%s: %v", s, err)
				}
			}
			content, closer, err := OpenPostgres(t.Context(), server.DSN(name), nil)
			if err != nil {
				t.Fatal(err)
			}
			defer closer.Close()
			var got []string
			if err := content.Rows(t.Context(),
				func(r snapshot.Row) error { got = append(got, textOf(r)); return nil }); err != nil {
				t.Fatal(err)
			}
			want := slices.Clone(roughContent)
			want[4] = `"/registry/ü"="bytes" create 13 mod 13 version 1 lease 0`
			if c.extra != "" {
				want = slices.Insert(want, 5, c.extra)
			}
			if !slices.Equal(got, want) || content.Header.Keys != int64(len(want)) || content.Header.Compacted != 3 {
				t.Errorf("%+v\n%s", content.Header, strings.Join(got, "\n"))
			}
		})
	}
	if _, _, err := OpenPostgres(t.Context(), server.DSN("postgres"), nil); err == nil ||
		!strings.Contains(err.Error(), "no table named kine") {
		t.Error(err)
	}
	for _, address := range []string{"postgres://u:secret@h:port/x", "postgres://u:secret@127.0.0.1:1/x"} {
		if _, _, err := OpenPostgres(t.Context(), address, nil); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", address, err)
		}
	}
}

func TestOpenMySQL_HidesPassword(t *testing.T) {
	for _, address := range []string{"u:secret@tcp(h/x", "u:secret@tcp(127.0.0.1:1)/x"} {
		if _, _, err := OpenMySQL(t.Context(), address, nil); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", address, err)
		}
	}
}
