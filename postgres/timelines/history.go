// Package timelines compares the local timeline history with the peer's, and saves the WAL that
// only this node has before a rewind or a clone discards it.
package timelines

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/statedir"
)

// Store reads the local timeline history and saves diverged WAL.
type Store struct {
	cfg *postgres.Config
	log *slog.Logger
	dir *statedir.Dir
}

// New returns a Store that uses the given parts.
func New(cfg *postgres.Config, dir *statedir.Dir) *Store {
	return &Store{cfg: cfg, log: cfg.Log, dir: dir}
}

// Span is a timeline and the position at which its successor forked from it.
type Span struct {
	Timeline uint32
	End      record.LSN
}

// Unbounded is the end of a timeline that has no successor yet.
const Unbounded = record.LSN(math.MaxUint64)

// ErrBadHistory: a timeline history file can't be parsed.
var ErrBadHistory = errors.New("invalid timeline history")

// parseHistory reads a timeline history file. Its lines have a timeline, a switch point and a
// reason; # begins a comment.
func parseHistory(b []byte) ([]Span, error) {
	var forks []Span
	for lines := bufio.NewScanner(bytes.NewReader(b)); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) < 2 {
			return nil, fmt.Errorf("%w: line %.20q has no switch point", ErrBadHistory, lines.Text())
		}
		timeline, err := strconv.ParseUint(fields[0], 10, 32)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrBadHistory, err)
		}
		at, err := record.ParseLSN(fields[1])
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrBadHistory, err)
		}
		forks = append(forks, Span{uint32(timeline), at})
	}
	return forks, nil
}

func (s *Store) HistoryPath(timeline uint32) string {
	return filepath.Join(s.dir.WALDir(), fmt.Sprintf("%08X.history", timeline))
}

// SwitchPoint returns a timeline's parent and its switch point, from the last line of its history
// file.
func (s *Store) SwitchPoint(timeline uint32) (parent uint32, at record.LSN, err error) {
	forks, err := s.readForks(timeline)
	if err != nil {
		return 0, 0, err
	}
	if len(forks) == 0 {
		return 0, 0, fmt.Errorf("history of timeline %d is empty", timeline)
	}
	last := forks[len(forks)-1]
	return last.Timeline, last.End, nil
}

// readForks returns all timelines before the given one, from its history file.
func (s *Store) readForks(timeline uint32) ([]Span, error) {
	b, err := os.ReadFile(s.HistoryPath(timeline))
	if err != nil {
		return nil, err
	}
	return parseHistory(b)
}

// History returns this node's timelines, oldest first. The last one is the current timeline, whose
// end is Unbounded.
func (s *Store) History(timeline uint32) ([]Span, error) {
	before, err := s.readForks(timeline)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // timeline 1 has none
		return nil, err
	}
	return append(before, Span{timeline, Unbounded}), nil
}

// ForkPoint returns where the peer's history diverges from this node's. Two timelines with the same
// number are distinct if they began at different positions: after a forced promotion, both nodes
// may have begun one.
func ForkPoint(own []Span, peer Peer) record.LSN {
	theirs := append(slices.Clone(peer.Forks), Span{peer.Timeline, peer.Flushed})
	var began record.LSN
	for i, o := range own {
		switch {
		case i == len(theirs) || theirs[i].Timeline != o.Timeline:
			return began
		case o.End == Unbounded && i == len(theirs)-1: // the peer is on it too, or on another one with its number
			return began
		case theirs[i].End != o.End:
			return min(theirs[i].End, o.End)
		}
		began = o.End
	}
	return began
}

// SameHistory reports whether the peer is on the last of the timelines, and has begun each of them at
// the same position.
func SameHistory(own []Span, peer Peer) bool {
	return slices.Equal(own, append(slices.Clone(peer.Forks), Span{peer.Timeline, Unbounded}))
}

// CurrentTimeline asks a primary for the timeline that it writes. pg_control lags until the next
// checkpoint, but the name of the current WAL file doesn't.
func CurrentTimeline(ctx context.Context, conn *pgconn.PgConn) (uint32, error) {
	var name string
	if _, err := pgsession.QueryJSON(ctx, conn, `SELECT to_json(pg_walfile_name(pg_current_wal_lsn()))`,
		&name); err != nil {
		return 0, err
	}
	return TimelineOfFile(name)
}

// TimelineOfFile returns the timeline from a WAL file's name, which begins with it in eight digits.
func TimelineOfFile(name string) (uint32, error) {
	if len(name) < 8 {
		return 0, fmt.Errorf("WAL file name %q is too short", name)
	}
	n, err := strconv.ParseUint(name[:8], 16, 32)
	return uint32(n), err
}
