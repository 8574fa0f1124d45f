package admin

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/disk"
	"kineshim/internal/fsutil"
	"kineshim/internal/timers"
	"kineshim/postgres"
	"kineshim/postgres/pgconf"
)

// walLimitInterval is how often the budget is recomputed, and walLimitTimeout limits a query.
const walLimitInterval, walLimitTimeout = 2 * time.Second, 5 * time.Second

// LimitWAL keeps the WAL within the free disk space, in any role, until ctx is canceled.
func (ad *Admin) LimitWAL(ctx context.Context) error {
	t := timers.NewTicker(walLimitInterval)
	defer t.Stop()
	var l walLimit
	for failing := false; ; {
		err := ad.adjustWAL(ctx, &l, time.Now())
		if err != nil && !failing && ctx.Err() == nil {
			ad.log.Warn("adjusting the WAL size to the free disk space failed; retrying", "error", err)
		}
		failing = err != nil
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
	}
}

// walLimit is the state of LimitWAL.
type walLimit struct {
	budget int64
	share  walShare
	// checkpointAt is the last checkpoint for free space; zero: there was none with these limits.
	checkpointAt time.Time
	// stale: the running server may not have read the file.
	stale bool
}

func (ad *Admin) adjustWAL(ctx context.Context, l *walLimit, now time.Time) error {
	space, err := ad.spaceForWAL()
	if errors.Is(err, fs.ErrNotExist) { // no data yet
		return nil
	}
	if err != nil {
		return err
	}

	l.budget = pgconf.NextWALBudget(l.budget, space.available())
	ad.adjustShare(ctx, l, space, now)

	// It is read each time, because it may have been damaged. Usually it is missing.
	stored, _ := fsutil.ReadFile(ad.conf.WALLimitPath())
	if conf := ad.conf.RenderWALLimit(l.budget, l.share.WALShare); conf != string(stored) {
		// Durably, because PostgreSQL doesn't start with a file that a power cut has damaged.
		if err := ad.dir.WriteDurably(ad.conf.WALLimitPath(), []byte(conf)); err != nil {
			return err
		}
		l.stale, l.checkpointAt = true, time.Time{}
		ad.log.Info("adjusted the WAL size to the free disk space", "availableBytes", space.available(),
			"overrides", strings.ReplaceAll(strings.TrimSpace(conf), "\n", ", "))
	}
	if !l.stale { // so the checkpointer has had an interval to read the limits
		return ad.reclaimWAL(ctx, l, space, now)
	}

	ctx, cancel := context.WithTimeout(ctx, walLimitTimeout)
	defer cancel()
	// A server that isn't running reads the file when it starts; one that is starting is retried.
	err = ad.process.WithSession(ctx, func(conn *pgconn.PgConn) error { return ad.conf.Reload(ctx, conn) })
	l.stale = err != nil && !errors.Is(err, postgres.ErrNotRunning)
	return nil
}

// walSpace is the WAL's size, and the state of its disk.
type walSpace struct {
	disk.State
	walBytes int64
}

// available doesn't change when the WAL shrinks, so a lower limit doesn't undo itself.
func (s walSpace) available() int64 { return s.Free + s.walBytes }

func (ad *Admin) spaceForWAL() (walSpace, error) {
	files, err := os.ReadDir(ad.dir.WALDir())
	if err != nil {
		return walSpace{}, err
	}
	usage, err := ad.dir.Space(ad.dir.WALDir())
	if err != nil {
		return walSpace{}, err
	}

	space := walSpace{State: disk.Of(usage)}
	for _, f := range files {
		if info, err := f.Info(); err == nil { // a checkpoint may have removed it
			space.walBytes += info.Size()
		}
	}
	return space, nil
}
