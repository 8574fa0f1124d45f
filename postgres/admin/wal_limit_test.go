package admin_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/fsutil"
	"kineshim/postgres"
	"kineshim/postgres/admin"
	"kineshim/postgres/pgconf"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

func TestWALLimit_FollowsTheFreeSpace(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", a.Start(ctx, nil))
	var l admin.WALLimit
	for _, step := range []struct {
		free int64
		want string
	}{{50 << 20, "32MB"}, {100 << 30, pgconf.DefaultMaxWALSize}} {
		a.Dir.Space = func(string) (fsutil.Usage, error) { return fsutil.Usage{Free: step.free}, nil }
		Check(t, "adjust", a.AdjustWAL(ctx, &l, time.Now()))
		Check(t, "reload", awaitSetting(ctx, a.Server, "max_wal_size", step.want))
	}
}

func awaitSetting(ctx context.Context, s *pgserver.Server, name, want string) error {
	var is string
	return s.Process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		return postgres.Poll(
			ctx,
			time.Millisecond,
			func() string { return name + " is " + is + ", want " + want },
			func() (bool, error) {
				_, err := pgsession.QueryJSON(ctx, conn, "SELECT to_json(current_setting('"+name+"'))", &is)
				return is == want, err
			},
		)
	})
}
