package postgres

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/fsutil"
)

func TestWALBudget_ChangesRarely(t *testing.T) {
	budget := int64(0)
	for _, step := range []struct{ availableMB, wantMB int64 }{
		{10_000, 4096}, {1060, 1024}, {1050, 512}, {1060, 512}, {1400, 1024}, {100, 64}, {0, 64},
	} {
		if budget = nextWALBudget(budget, step.availableMB<<20); budget>>20 != step.wantMB {
			t.Errorf("%d MB available: budget %d MB, want %d", step.availableMB, budget>>20, step.wantMB)
		}
	}
}

func TestWALLimit_NeverRaisesASetting(t *testing.T) {
	s := &Server{cfg: Config{SlotKeep: "64MB", Settings: map[string]string{"max_wal_size": "48", "wal_keep_size": "1GB"}}}
	if got := s.renderWALLimit(256 << 20); got != "wal_keep_size = 128MB\n" {
		t.Errorf("%q", got)
	}
}

func TestWALLimit_KeepsACheckpointCycleOnAFullDisk(t *testing.T) {
	s := &Server{cfg: Config{SlotKeep: "64MB"}}
	for budget, want := range map[int64]string{2 << 30: "", 1 << 30: "max_wal_size = 32MB\n"} {
		if got := s.renderWALLimit(budget); got != want {
			t.Errorf("budget %d: %q, want %q", budget, got, want)
		}
	}
}

func TestWALLimit_FollowsTheFreeSpace(t *testing.T) {
	ctx := testContext(t)
	a := newNode(t, freePort(t), 1).withData(ctx)
	check(t, "start", a.Start(ctx, nil))
	l := walLimit{server: a.Server}
	for _, step := range []struct {
		free int64
		want string
	}{{50 << 20, "32MB"}, {100 << 30, defaultMaxWALSize}} {
		a.space = func(string) (fsutil.Usage, error) { return fsutil.Usage{Free: step.free}, nil }
		check(t, "adjust", l.adjust(ctx))
		check(t, "reload", awaitSetting(ctx, a.Server, "max_wal_size", step.want))
	}
}

func awaitSetting(ctx context.Context, s *Server, name, want string) error {
	var is string
	return s.withLocal(ctx, func(conn *pgconn.PgConn) error {
		return poll(ctx, pollFreeze, func() string { return name + " is " + is + ", want " + want }, func() (bool, error) {
			_, err := queryJSON(ctx, conn, "SELECT to_json(current_setting('"+name+"'))", &is)
			return is == want, err
		})
	})
}
