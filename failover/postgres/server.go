package postgres

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/fsutil"
)

// Server owns one data directory and at most one postmaster. Its methods are safe for concurrent
// use. Those that change the process or the data directory wait for one another; the others run in
// parallel.
type Server struct {
	cfg Config
	log *slog.Logger
	usr osUser
	// secrets are Config.Secrets, or what has taken their place. peerSecrets are those of them that
	// the peer accepted last.
	secrets, peerSecrets atomic.Pointer[Secrets]
	// upstreamAddress is the peer's address in upstream.conf; see peerAddress.
	upstreamAddress atomic.Pointer[string]
	// confinement restricts PostgreSQL's programs.
	confinement *confinement

	// verb is held (one token in the channel) by whichever of InitDB, Start, StopImmediate,
	// StopFast, Clone and Rewind is running. It is a channel so that waiting for it can be
	// cancelled.
	verb chan struct{}

	// child is the current or last postmaster; nil before the first Start.
	child atomic.Pointer[child]

	// lock guards lockFile, which is open while this Server owns the data directory.
	lock     sync.Mutex
	lockFile *os.File

	// renewed replaces the configured TLS; nil: it has not been renewed.
	renewed atomic.Pointer[TLS]

	// binDirGiven: the configuration names the programs' directory. Otherwise fitting is the
	// directory of those that fit the data, once that isn't cfg.BinDir. installed is
	// installedBinDir, except in tests.
	binDirGiven bool
	fitting     atomic.Pointer[string]
	installed   func(major int) string
	major       atomic.Int32

	// space is fsutil.SpaceOf, except in tests.
	space func(dir string) (fsutil.Usage, error)

	// minimums belong to the data that were started last, and blamed is the last verdict on
	// Config.Settings. Only the holder of verb uses them.
	minimums Minimums
	blamed   blamed
	// damagedPeer is why the data weren't replaced by a copy of the peer's; see clone.
	damagedPeer blamed

	monitor monitor
	solo    solo
	epoch   epochCommits
}

// Progress is how far a long-running method has got. Operators see it, and nothing depends on it.
type Progress struct {
	// What is the method: "start", "clone", "rewind".
	What string
	// Step is the current step, in words.
	Step string
	// DoneBytes of TotalBytes; TotalBytes is 0 if unknown.
	DoneBytes, TotalBytes uint64
	// Elapsed is the time since the method was called.
	Elapsed time.Duration
}

// SocketPath is the path of PostgreSQL's unix socket.
func (s *Server) SocketPath() string {
	return filepath.Join(s.cfg.SocketDir, fmt.Sprintf(".s.PGSQL.%d", s.cfg.Port))
}

// Running reports whether the postmaster that Start started has not exited. It may be starting,
// hung or shutting down.
func (s *Server) Running() bool {
	c := s.child.Load()
	return c != nil && !c.exited()
}

// Exited returns a channel that is closed when the current postmaster has exited, for whatever
// reason. Before the first Start it returns nil, which blocks for ever in a select. After an exit
// it returns a closed channel until the next Start.
func (s *Server) Exited() <-chan struct{} {
	if c := s.child.Load(); c != nil {
		return c.done
	}
	return nil
}

// Close is StopImmediate, and then lets another Server own the data directory. A closed Server may
// be used again.
func (s *Server) Close(ctx context.Context) error {
	if err := s.StopImmediate(ctx); err != nil {
		return err
	}
	return s.disown()
}

// acquire takes the verb token, or gives up when ctx ends.
func (s *Server) acquire(ctx context.Context) (release func(), err error) {
	select {
	case s.verb <- struct{}{}:
		return sync.OnceFunc(func() { <-s.verb }), nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for another operation on the data directory: %w", ctx.Err())
	}
}

// reporter turns a progress callback, which may be nil, into one that fills in What and Elapsed.
func reporter(what string, progress func(Progress)) func(step string, done, total uint64) {
	began := time.Now()
	return func(step string, done, total uint64) {
		if progress != nil {
			progress(Progress{What: what, Step: step, DoneBytes: done, TotalBytes: total, Elapsed: time.Since(began)})
		}
	}
}

// poll calls try at once and then at the given interval until it reports true or fails. If ctx ends
// first, it returns what with ctx's error.
func poll(ctx context.Context, every time.Duration, what func() string, try func() (bool, error)) error {
	t := time.NewTimer(every)
	defer t.Stop()
	for {
		ok, err := try()
		if err != nil || ok {
			return err
		}
		t.Reset(every)
		select {
		case <-t.C:
		case <-ctx.Done():
			return fmt.Errorf("%s: %w", what(), ctx.Err())
		}
	}
}
