package sortorder

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/timers"
	"kineshim/postgres/collations"
	"kineshim/postgres/pgsession"
)

const (
	// statementsTimeout limits a search, or the recording of versions.
	statementsTimeout = 30 * time.Second
	// stampEvery is how soon a standby notices a new stamp.
	stampEvery = 5 * time.Second
	// maxFailures is how many rebuilds in a row may keep sessions out. Each may have crashed PostgreSQL.
	maxFailures = 3
	// noSuchDatabase is a SQLSTATE.
	noSuchDatabase = "3D000"
)

// searcher is the state of the goroutine that searches.
//
// A primary stamps the data with its epoch once the recorded versions reflect its own libraries. Only
// after that does a standby's search prove anything. Otherwise: node2 takes over with newer libraries,
// node1 rejoins and finds its own versions, node2 rebuilds, and node1 takes over and admits sessions.
type searcher struct {
	*Keeper
	// stamp is 0 if all primaries have run a release that doesn't rebuild.
	stamp     uint64
	stampRead time.Time
	// promoted is the last postmaster that has served, and last the period of the last step.
	promoted, last period
	// servedIntact is true if the other server had no outdated index when it last served.
	servedIntact bool
}

// searchAll runs the searches that are due.
func (s *searcher) searchAll(ctx context.Context) {
	if serving, outdated := s.cfg.OtherServer(); serving {
		s.servedIntact = !outdated
	}

	now := s.currentPeriod()
	if now.epoch != 0 {
		s.promoted = now
	}
	isPausedPrimary := now.epoch == 0 && now.postmaster == s.promoted.postmaster
	if isPausedPrimary || !s.cfg.Postgres.Process.Running() {
		return
	}

	stampErr := s.readStamp(ctx, now)
	if stampErr != nil && now.epoch == 0 { // PostgreSQL is starting or stopping
		return
	}

	// A release that doesn't rebuild has served the outdated indexes, so an upgrade from it needs no outage.
	wasServed := stampErr == nil && s.stamp == 0 && !s.servedIntact
	for _, d := range s.due(now) {
		s.search(ctx, d, now, wasServed)
	}

	if now.epoch != 0 && s.stamp != now.epoch && stampErr == nil {
		s.writeStamp(ctx, now.epoch)
	}
}

func (s *searcher) readStamp(ctx context.Context, now period) error {
	isRecent := now.epoch != 0 || time.Since(s.stampRead) < stampEvery
	if now == s.last && isRecent {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, statementsTimeout)
	defer cancel()
	var stamp uint64
	err := s.cfg.Postgres.Process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		return pgsession.CollationsNote.Read(ctx, conn, &stamp)
	})
	if err != nil {
		s.cfg.Log.Debug("read the collations' epoch", "error", err)
		return err
	}

	s.stamp = stamp
	s.stampRead = time.Now()
	s.last = now
	return nil
}

func (s *searcher) writeStamp(ctx context.Context, epoch uint64) {
	err := s.inSession(ctx, "postgres", func(ctx context.Context, conn *pgconn.PgConn) error {
		return pgsession.CollationsNote.Write(ctx, conn, epoch)
	})
	if err != nil {
		s.cfg.Log.Debug("record the collations' epoch", "error", err)
		return
	}
	s.stamp = epoch
}

// due updates the list of databases, and returns those to search now.
func (s *searcher) due(now period) (due []*database) {
	names := s.cfg.Databases()
	s.mu.Lock()
	defer s.mu.Unlock()

	maps.DeleteFunc(s.databases, func(name string, _ *database) bool { return !slices.Contains(names, name) })
	for _, name := range names {
		d := s.databases[name]
		if d == nil {
			d = &database{name: name}
			s.databases[name] = d
		}

		hasNewStamp := now.epoch == 0 && d.stamp != s.stamp
		isOutdated := d.searched != now || hasNewStamp || time.Now().After(d.nextSearch)
		isRebuilding := d.searched == now && (d.held || d.progress != "")
		if isOutdated && !isRebuilding {
			due = append(due, d)
		}
	}
	return due
}

// search also decides, on a primary, whether sessions must wait, and records that with the data.
func (s *searcher) search(ctx context.Context, d *database, now period, wasServed bool) {
	s.mu.Lock()
	// Libraries don't change while PostgreSQL runs, so what a later search finds needs no outage.
	isFirstResult := d.searched != now || d.searchErr != nil && d.cleared != now
	mayHold := isFirstResult && !wasServed && d.failures < maxFailures
	s.mu.Unlock()

	var found []collations.Mismatch
	var hold bool
	err := s.inSession(ctx, d.name, func(ctx context.Context, conn *pgconn.PgConn) (err error) {
		if now.epoch == 0 {
			found, err = collations.Search(ctx, conn)
			return err
		}

		if err := collations.Track(ctx, conn); err != nil {
			return err
		}
		if found, err = collations.Search(ctx, conn); err != nil {
			return err
		}
		hold = mayHold && slices.ContainsFunc(found, isNewlyOutdated)
		return collations.Record(ctx, conn, found, func(m collations.Mismatch) string { return interim(m, hold) })
	})

	s.noteSearch(d, now, found, hold, err)
}

func isUnused(m collations.Mismatch) bool { return len(m.Indexes) == 0 }

func isNewlyOutdated(m collations.Mismatch) bool { return !isUnused(m) && m.Recorded != m.Served() }

// interim returns the version to record before a rebuild. That of an unused collation tells the next
// primary what has sorted the indexes that are created from now on.
func interim(m collations.Mismatch, hold bool) string {
	switch {
	case isUnused(m):
		return m.Current()
	case hold:
		return collations.Mixed
	}
	return m.Served()
}

func (s *searcher) noteSearch(d *database, now period, found []collations.Mismatch, hold bool, err error) {
	isMissing := pgsession.SQLState(err) == noSuchDatabase // it will be created with the primary's libraries
	if isMissing {
		err = nil
	}
	outdated := slices.DeleteFunc(slices.Clone(found), isUnused)

	s.mu.Lock()
	defer s.mu.Unlock()
	if d.searched != now {
		d.held = false
		d.rebuilt = map[string]bool{}
	}
	d.searched = now
	d.stamp = s.stamp
	d.searchErr = err
	d.nextSearch = time.Now().Add(s.retryAfter)
	if err != nil {
		s.cfg.Log.Debug("search for outdated indexes", "database", d.name, "error", err)
		return
	}

	if len(outdated) > 0 && len(d.outdated) == 0 {
		s.cfg.Log.Warn("indexes don't match this machine's sort order", "database", d.name)
	}
	d.outdated = outdated
	if len(outdated) == 0 {
		d.succeeded()
	}
	allMatch := len(found) == 0 && !isMissing
	if allMatch {
		d.nextSearch = time.Now().Add(maxPause)
	}

	d.held = hold
	switch {
	case now.epoch != 0:
		d.cleared = now
		timers.Wake(s.rebuildDue)
	case allMatch && s.stamp != 0:
		d.cleared = period{now.postmaster, s.stamp + 1}
	default:
		d.cleared = period{}
	}
	if hold {
		s.cfg.Disconnect(d.name)
	}
}

// inSession runs f in a new session that reads the catalogs without their indexes.
func (k *Keeper) inSession(ctx context.Context, database string, f func(context.Context, *pgconn.PgConn) error) error {
	ctx, cancel := context.WithTimeout(ctx, statementsTimeout)
	defer cancel()

	conn, err := k.cfg.Postgres.Process.ConnectToInspect(ctx, database)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	return f(ctx, conn)
}
