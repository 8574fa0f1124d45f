// Package appschema generates the schemas and rows of ordinary applications from a seed.
package appschema

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// ListedExtension needs a superuser, so a database's settings must list it. The application creates
// its other extensions itself.
const ListedExtension = "earthdistance"

// column is a type, and an expression that derives a value of it from the integer n.
type column struct {
	definition, value string
	sortable          bool
}

var columns = []column{
	{`text`, `(ARRAY['apple', 'Zebra', 'Äpfel', E'a\tb\r\n\\.', '', 'it''s;', '日本'])[n % 7 + 1]`, true},
	{`text COLLATE "C"`, `md5(n::text)`, true},
	{`text COLLATE public.natural_order`, `'file' || n`, true},
	{`text COLLATE "de-x-icu"`, `chr(192 + n % 60)`, true},
	{`text`, `(SELECT string_agg(md5(i::text), '') FROM generate_series(n, n + 300) i)`, false}, // stored out of line
	{`citext`, `'User' || n`, true},
	{`hstore`, `hstore('n', n::text)`, false},
	{`cube`, `cube(n, n + 1)`, false},
	{`numeric(12, 4)`, `n / 7.0`, true},
	{`float8`, `(ARRAY[n / 3.0::float8, 'NaN', '-Infinity', 1e-300])[n % 4 + 1]`, true},
	{`timestamptz`, `timestamptz '2024-03-30 12:00+01' + n * interval '61 minutes'`, true},
	{`interval`, `n * interval '-1 month 3 seconds'`, true},
	{`json`, `format('{"n":  %s, "n": null}', n)::json`, false},
	{`jsonb`, `jsonb_build_object('n', ARRAY[n])`, false},
	{`bytea`, `int4send(n)`, true},
	{`uuid`, `md5(n::text)::uuid`, true},
	{`int[]`, `ARRAY[n, NULL]`, true},
	{`mood`, `(enum_range(NULL::mood))[n % 2 + 1]`, true},
	{`positive`, `n + 1`, true},
}

// keys are the ways in which a table identifies its rows, or doesn't.
var keys = []string{
	`id serial PRIMARY KEY`,
	`id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY`,
	`id int DEFAULT nextval('tickets') PRIMARY KEY DEFERRABLE`,
	`id serial UNIQUE`,
	`id int DEFAULT 7`,
}

const shared = `CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE EXTENSION ` + ListedExtension + ` CASCADE;
CREATE SCHEMA "Plug-in";
CREATE COLLATION natural_order (provider = icu, locale = 'und-u-kn');
CREATE TYPE mood AS ENUM ('sad', 'happy');
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE SEQUENCE tickets START 1000 INCREMENT 3;
CREATE SEQUENCE unused;
CREATE TABLE accounts (account int PRIMARY KEY); INSERT INTO accounts VALUES (1);
CREATE TABLE audit (changed text);
CREATE FUNCTION audited() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN INSERT INTO audit VALUES (TG_TABLE_NAME); RETURN NEW; END $$;
`

// Generate returns a script for a superuser. It has a table with each kind of key, and a few more.
func Generate(seed uint64) string {
	g := generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	g.script.WriteString(shared)

	for i := range len(keys) + g.IntN(4) {
		g.table(i, keys[i%len(keys)])
	}
	return g.script.String()
}

type generator struct {
	*rand.Rand
	script strings.Builder
}

func (g *generator) add(format string, args ...any) { fmt.Fprintf(&g.script, format+";\n", args...) }

func (g *generator) sometimes() bool { return g.IntN(3) == 0 }

func (g *generator) table(number int, key string) {
	table := fmt.Sprintf([]string{`t%d`, `"Order %d"`, `"Plug-in".t%d`}[g.IntN(3)], number)
	if g.sometimes() {
		g.add(`CREATE TABLE %s (%s) PARTITION BY RANGE (id)`, table, key)
		g.add(`CREATE TABLE early%d PARTITION OF %s FOR VALUES FROM (0) TO (20)`, number, table)
		g.add(`CREATE TABLE late%d PARTITION OF %s DEFAULT`, number, table)
	} else {
		g.add(`CREATE TABLE %s (%s)`, table, key)
	}

	names, values := g.columns(table)
	g.dependents(number, table)

	// n repeats, so a table without a key has duplicate rows.
	g.add(`INSERT INTO %s (%s) SELECT %s FROM (SELECT i / 2 AS n FROM generate_series(1, %d) i) numbers`,
		table, strings.Join(names, ", "), strings.Join(values, ", "), g.IntN(5)*40)
	if g.sometimes() {
		g.add(`DELETE FROM %s WHERE id %% 5 = 0`, table)
	}
}

// columns adds some to a table, and returns their names and the expressions for their values.
func (g *generator) columns(table string) (names, values []string) {
	for i := range 1 + g.IntN(6) {
		name, c := fmt.Sprint("c", i), columns[g.IntN(len(columns))]
		g.add(`ALTER TABLE %s ADD %s %s`, table, name, c.definition)
		if c.sortable && g.sometimes() {
			g.add(`CREATE INDEX ON %s (%s)`, table, name)
		}

		names = append(names, name)
		values = append(values, fmt.Sprintf(`CASE WHEN n %% %d <> 0 THEN %s END`, 3+g.IntN(9), c.value))
	}
	return names, values
}

// dependents adds objects that depend on a table. The views are joins, because PostgreSQL 16 changed
// how it prints a view of one table.
func (g *generator) dependents(number int, table string) {
	for _, statement := range []string{
		`ALTER TABLE %[1]s ADD owner%[2]d int DEFAULT 1 REFERENCES accounts ON DELETE CASCADE`,
		`ALTER TABLE %[1]s ADD twice%[2]d bigint GENERATED ALWAYS AS (id * 2) STORED`,
		`CREATE TRIGGER audit%[2]d AFTER INSERT ON %[1]s FOR EACH ROW EXECUTE FUNCTION audited()`,
		`CREATE VIEW view%[2]d AS SELECT t.id, t.c0 FROM %[1]s t JOIN accounts a ON t.id > a.account`,
		`CREATE MATERIALIZED VIEW total%[2]d AS SELECT count(t.id) FROM %[1]s t, accounts`,
		`COMMENT ON TABLE %[1]s IS E'number %[2]d;\nGRANT nothing'`,
	} {
		if g.sometimes() {
			g.add(statement, table, number)
		}
	}
}
