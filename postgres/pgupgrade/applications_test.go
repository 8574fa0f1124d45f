package pgupgrade

import (
	"errors"
	"strings"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// chat has tables without a usable key, an extension of its own, and settings that would break the
// upgrade's sessions.
var chat = []string{
	`CREATE EXTENSION hstore`,
	`CREATE SCHEMA "it's \ -c no=such"`, `CREATE EXTENSION tcn SCHEMA "it's \ -c no=such"`,
	`CREATE TABLE events (body json)`, `INSERT INTO events VALUES ('1'), ('1')`,
	`CREATE TABLE seen (id int NOT NULL UNIQUE, n int)`, `INSERT INTO seen VALUES (1, 1)`,
	`CREATE TABLE ranks (id int PRIMARY KEY DEFERRABLE)`, `CREATE TABLE version (v text)`,
	`CREATE TABLE users (id int PRIMARY KEY, tags hstore)`, `INSERT INTO users VALUES (1)`,
	// An extension that needs no superuser has such members.
	`RESET ROLE`, `ALTER FUNCTION akeys OWNER TO chat_user`, `SET ROLE chat_user`,
	`ALTER DATABASE chat SET role = chat_user`,
}

func TestSuccessor_TakesApplicationsAsTheyAre(t *testing.T) {
	ctx := testContext(t)
	p := newPrimary(t, ctx)
	p.database(ctx, "chat", chat...)
	u := p.successor(func(c *postgres.Config) {
		c.Applications = []postgres.Application{{Database: "chat", User: "chat_user", Connections: 10}}
	})
	application, err := p.Superuser(ctx, "chat", nil)
	check(t, "session", err)
	defer pgsession.CloseSession(application)

	u.AcceptBlockedUpdates()
	notes, err := u.Check(ctx)
	check(t, "check", err)
	if len(notes) != 1 || !strings.Contains(notes[0], "public.seen and 1 more") {
		t.Errorf("notes = %q; want the four tables without a key", notes)
	}
	check(t, "fill", u.Fill(ctx, nil))

	const noReplicaIdentity = "55000"
	blocked := []string{
		`UPDATE events SET body = '2'`, `DELETE FROM seen`, `UPDATE ranks SET id = 2`,
		`INSERT INTO seen VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET n = 2`,
	}
	for _, statement := range blocked {
		if err := pgsession.Execute(ctx, application, statement); pgsession.SQLState(err) != noReplicaIdentity {
			t.Errorf("%s: %v; want SQLSTATE %s", statement, err, noReplicaIdentity)
		}
	}
	on(t, ctx, application, `INSERT INTO events VALUES ('1'); TRUNCATE seen; UPDATE users SET tags = 'a=>b'`)
	_, err = u.Compare(ctx)
	check(t, "compare", err)

	for query, want := range map[string]string{
		`SELECT count(*) FROM events`:                                         "3",
		`SELECT count(*) FROM seen`:                                           "0",
		`SELECT extowner::regrole FROM pg_extension WHERE extname = 'hstore'`: "chat_user",
		`SELECT proowner::regrole FROM pg_proc WHERE proname = 'akeys'`:       "chat_user",
		`SELECT proowner::regrole FROM pg_proc WHERE proname = 'avals'`:       postgres.Superuser,
	} {
		if got := sql(t, ctx, u.server, "chat", query); got != want {
			t.Errorf("in the copy, %s: %s, want %s", query, got, want)
		}
	}

	// The primary wrongly takes the copy for abandoned, and has only dropped the publication so far.
	on(t, ctx, application, `SET ROLE none; DROP PUBLICATION `+mark+`; SET ROLE chat_user`)
	on(t, ctx, application, strings.Join(blocked, ";"))
	if _, err := u.Finish(ctx); err == nil {
		t.Error("the copy was finished without the last updates")
	}

	// A table appears after Fill has listed the tables, and before it copies them.
	check(t, "fill again", u.Fill(ctx, func(step postgres.Progress) {
		if step.Step == "starting" {
			on(t, ctx, application, `CREATE TABLE public.late (id int PRIMARY KEY)`)
		}
	}))
	on(t, ctx, application, `INSERT INTO public.late VALUES (1)`)
	if _, err := u.Finish(ctx); !errors.Is(err, ErrChanged) {
		t.Fatalf("Finish() with a table that isn't published = %v; want ErrChanged", err)
	}
	check(t, "fill with the new table", u.Fill(ctx, nil))
	_, err = u.Compare(ctx)
	check(t, "compare with the new table", err)

	// A migration that locks the publication delays only its own database's cleanup.
	on(t, ctx, application, `BEGIN; DROP TABLE public.late`)
	err = u.Abandon(ctx)
	if left := p.leftovers(ctx); err == nil || left != "chat: publication "+mark {
		t.Errorf("Abandon() = %v, and left %q; want an error, and only that publication", err, left)
	}
	on(t, ctx, application, `ROLLBACK`)
	check(t, "clean", Clean(ctx, p.Superuser))
	on(t, ctx, application, strings.Join(blocked, ";"))
}
