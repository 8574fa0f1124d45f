package enginetest

import (
	"testing"

	"kineshim/kineshim/engine"
	"kineshim/testkit/pgtest"
)

// Session starts a PostgreSQL server with an empty database, and returns a session for an engine.
func Session(t *testing.T) engine.Session {
	t.Helper()
	pg := pgtest.New(t)
	if err := pg.CreateDatabase("test"); err != nil {
		t.Fatal(err)
	}
	return engine.Session{
		SocketDir: pg.Dir, Port: pgtest.Port, DSN: func(dir string) string { return pg.DSNAt("test", dir) },
	}
}
