package kine

import (
	"errors"
	"log/slog"
	"testing"

	"kineshim/kineshim/auth"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/testkit/pgtest"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestStartUnlessProtected_RefusesAccessControl(t *testing.T) {
	pgtest.Require(t)
	pg := pgtest.New(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(pg.CreateDatabase("guarded"))
	access, err := auth.New().AddUser(&etcdserverpb.AuthUserAddRequest{Name: "root"}, nil)
	must(err)
	access, err = access.GrantRole("root", "root")
	must(err)
	access, err = access.Enable([]byte("key"))
	must(err)
	log := slog.New(slog.DiscardHandler)
	for _, c := range []struct {
		stored *auth.State
		want   error
	}{{access, errAccessControl}, {access.Disable(), nil}} {
		wire, err := c.stored.Marshal()
		must(err)
		s, err := kinetable.Open(t.Context(), kinetable.Config{DSN: pg.DSN("guarded"), Log: log})
		must(err)
		_, err = s.Load(t.Context(), func(kinetable.LoadedRow) error { return nil })
		must(err)
		must(s.Write(kinetable.Batch{Access: wire}))
		must(s.Done())
		must(s.Close())
		e, err := StartUnlessProtected(t.Context(), engine.Session{
			Epoch: 1, Generation: 1, SocketDir: pg.Dir, Port: pgtest.Port, Log: log,
			DSN: func(dir string) string { return pg.DSNAt("guarded", dir) },
		})
		if !errors.Is(err, c.want) {
			t.Errorf("enabled: %v: %v", c.stored.Enabled(), err)
		}
		if err == nil {
			must(e.Close())
		}
	}
}
