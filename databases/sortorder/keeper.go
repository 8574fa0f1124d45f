// Package sortorder keeps applications from using indexes that another version of a collation has
// sorted. Both servers search for such indexes, and the primary rebuilds them.
package sortorder

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"kineshim/internal/timers"
	"kineshim/postgres/collations"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/postmaster"
)

const (
	// poll is how soon a search or a rebuild starts once it is due.
	poll = time.Second
	// admitWait limits a new session's wait for its database's search, and admitPoll is the interval
	// of its checks.
	admitWait, admitPoll = 5 * time.Second, 10 * time.Millisecond
	// retryAfter is the shortest pause before a search or a rebuild is repeated, and maxPause the longest.
	retryAfter, maxPause = time.Minute, time.Hour
)

// Config is what a Keeper needs. All fields are required.
type Config struct {
	Node     string
	Postgres *pgserver.Server
	// Databases returns the applications' current databases.
	Databases func() []string
	// Epoch returns the epoch in which this node serves as the primary; 0 if it doesn't.
	Epoch func() uint64
	// OtherServer reports whether the other server is serving, and whether it has outdated indexes.
	OtherServer func() (serving, outdated bool)
	// Disconnect closes a database's sessions.
	Disconnect func(database string)
	Log        *slog.Logger
}

// Keeper is safe for concurrent use. Create it with New, then call Run once.
type Keeper struct {
	cfg Config
	// retryAfter and maxRetryPause are shorter in tests.
	retryAfter, maxRetryPause time.Duration
	// searchDue and rebuildDue wake the two goroutines.
	searchDue, rebuildDue chan struct{}

	mu        sync.Mutex // guards databases, and all that they contain
	databases map[string]*database
}

// period is a time in which neither this server's libraries nor its role can change.
type period struct {
	postmaster *postmaster.Child
	// epoch is 0 on a standby.
	epoch uint64
}

// database is what this server knows about one.
type database struct {
	name string

	// searched is the period of the last search, and stamp the note that preceded it.
	searched   period
	stamp      uint64
	nextSearch time.Time
	searchErr  error
	// outdated are the collations with indexes to rebuild, according to the last successful search.
	outdated []collations.Mismatch
	// cleared is the period in which a search has found, or will find, whether sessions must wait.
	cleared period
	// held is true while that period admits no sessions.
	held bool

	// progress is "" unless a rebuild is running. rebuilt has the indexes that it has finished.
	progress    string
	rebuilt     map[string]bool
	rebuildErr  error
	nextRebuild time.Time
	// failures counts the consecutive rebuilds that have failed for an unknown reason.
	failures int
}

// New starts nothing.
func New(cfg Config) *Keeper {
	return &Keeper{
		cfg: cfg, retryAfter: retryAfter, maxRetryPause: maxPause, databases: map[string]*database{},
		searchDue: make(chan struct{}, 1), rebuildDue: make(chan struct{}, 1),
	}
}

// Run searches and rebuilds until ctx is canceled. A long rebuild delays no other database's search.
func (k *Keeper) Run(ctx context.Context) error {
	var all sync.WaitGroup
	s := &searcher{Keeper: k}
	all.Go(func() { repeat(ctx, k.searchDue, s.searchAll) })
	all.Go(func() { repeat(ctx, k.rebuildDue, k.rebuildNext) })
	all.Wait()
	return nil
}

func repeat(ctx context.Context, due <-chan struct{}, step func(context.Context)) {
	ticker := timers.NewTicker(poll)
	defer ticker.Stop()
	for ctx.Err() == nil {
		step(ctx)
		select {
		case <-ctx.Done():
		case <-due:
		case <-ticker.C:
		}
	}
}

func (k *Keeper) currentPeriod() period {
	return period{k.cfg.Postgres.Process.Last(), k.cfg.Epoch()}
}

var errNotSearched = errors.New("the database's indexes are being checked")

// Admit returns why a database admits no session on this primary; nil if it does. It waits for the
// database's first search, unless the one on the standby still applies.
func (k *Keeper) Admit(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, admitWait)
	defer cancel()

	for {
		err := k.refusal(name, k.currentPeriod())
		if !errors.Is(err, errNotSearched) {
			return err
		}
		timers.Wake(k.searchDue)
		if !timers.Sleep(ctx, admitPoll) {
			return err
		}
	}
}

func (k *Keeper) refusal(name string, now period) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	d := k.databases[name]
	switch {
	case d == nil || now.epoch == 0:
		return errNotSearched
	case d.cleared == now && d.held:
		return fmt.Errorf("the sort order has changed, and the indexes of database %s are being rebuilt", name)
	case d.cleared == now, d.searched == now: // if the search has failed, the status says so
		return nil
	}
	return errNotSearched
}
