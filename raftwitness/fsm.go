package raftwitness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/record"

	"github.com/hashicorp/raft"
)

// applied is the record after the log entry Index.
type applied struct {
	Index  uint64
	Record record.Record
}

// fsm applies commands to the cluster record. hashicorp/raft calls Apply, Snapshot and Restore one
// at a time, and replay calls Apply at the start. state may be read at any time.
//
// The record in state never regresses, whatever Raft does: a node that acted on an older one could
// believe that it is the primary again. Older snapshots and entries that were applied before are
// ignored.
type fsm struct {
	log     *slog.Logger
	started time.Time
	// applying is held by Apply.
	applying sync.Mutex
	state    atomic.Pointer[applied]
	// before is called with each command's index, and the records before and after it, before state
	// changes. Set it before Raft starts.
	before   func(index uint64, old, next *record.Record)
	onChange func()
	// replayTo is the last entry that the log had at the start. Earlier runs have already logged
	// those entries, so they are logged at debug level. Set it before Raft starts.
	replayTo uint64
	// restores counts the installed snapshots.
	restores atomic.Uint64
	// decode reads a command in the log.
	decode func([]byte) (record.Command, error)
}

func newFSM(log *slog.Logger, onChange func()) *fsm {
	f := &fsm{
		log: log, started: time.Now(), onChange: onChange, decode: record.Decode,
		before: func(uint64, *record.Record, *record.Record) {},
	}
	f.state.Store(&applied{})
	return f
}

// Apply returns nil, or the reason why the record refuses the command.
func (f *fsm) Apply(l *raft.Log) any {
	f.applying.Lock()
	defer f.applying.Unlock()
	old := f.state.Load()
	if l.Index <= old.Index {
		return fmt.Errorf("%w: entry %d was applied before", ErrUnknownOutcome, l.Index)
	}
	c, err := f.decode(l.Data)
	next := old.Record
	if err == nil {
		var r record.Record
		if r, err = old.Record.Apply(c); err == nil {
			next = r
		}
	}
	f.before(l.Index, &old.Record, &next)
	f.state.Store(&applied{l.Index, next})
	switch {
	case errors.Is(err, record.ErrInvariant):
		f.log.Error("command refused: it would corrupt the cluster record",
			"index", l.Index, "command", string(l.Data), "error", err)
	case err != nil:
		f.log.Warn("command refused", "index", l.Index, "command", string(l.Data), "error", err)
	default:
		level := slog.LevelInfo
		if l.Index <= f.replayTo {
			level = slog.LevelDebug
		}
		f.log.Log(context.Background(), level, "cluster record changed",
			"index", l.Index, "kind", c.Kind, "node", c.Node, "by", c.By, "why", c.Why,
			"epoch", next.Epoch, "primary", next.Primary, "inSync", next.InSync, "timeline", next.Timeline)
		f.warnOfFailover(l.Index, c, old.Record.Primary, next.Epoch)
	}
	f.onChange()
	if err != nil {
		return err
	}
	return nil
}

// clockSkew is how far a proposer's clock may be behind without its command counting as old.
const clockSkew = 10 * time.Second

// warnOfFailover logs the command if it is a failover. One from before this process started is only
// history, which a new member receives too.
func (f *fsm) warnOfFailover(index uint64, c record.Command, primary string, epoch uint64) {
	old := index <= f.replayTo || time.UnixMilli(c.AtUnixMilli).Before(f.started.Add(-clockSkew))
	if e := (record.Event{Kind: c.Kind, Node: c.Node, Why: c.Why}); !old && e.IsFailover(primary) {
		f.log.Warn("failover", "from", primary, "to", c.Node, "epoch", epoch, "why", record.WithoutNotes(c.Why))
	}
}

// appliedIndex is the last command that is applied, including the callbacks about it.
func (f *fsm) appliedIndex() uint64 {
	f.applying.Lock()
	defer f.applying.Unlock()
	return f.state.Load().Index
}

func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	return fsmSnapshot{*f.state.Load(), f.restores.Load(), &f.restores}, nil
}

func (f *fsm) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	var a applied
	if err := json.NewDecoder(rc).Decode(&a); err != nil {
		return fmt.Errorf("restore the cluster record: %w", err)
	}
	f.restores.Add(1)
	if old := f.state.Load(); a.Index < old.Index {
		f.log.Error("ignoring an older snapshot of the cluster record",
			"index", a.Index, "epoch", a.Record.Epoch, "have", old.Index, "haveEpoch", old.Record.Epoch)
		return nil
	}
	f.state.Store(&a)
	f.log.Info("cluster record restored from a snapshot",
		"index", a.Index, "epoch", a.Record.Epoch, "primary", a.Record.Primary, "inSync", a.Record.InSync,
		"timeline", a.Record.Timeline)
	f.onChange()
	return nil
}

// fsmSnapshot is the record at one moment.
type fsmSnapshot struct {
	a applied
	// restores is fsm.restores at that moment, and now is the live counter.
	restores uint64
	now      *atomic.Uint64
}

// errOvertaken: a newer snapshot from the leader was installed while this one was written.
// hashicorp/raft would treat this one as the latest, and forget where its log ends.
var errOvertaken = errors.New("a newer snapshot was installed concurrently")

func (s fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := json.NewEncoder(sink).Encode(s.a); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}
	if s.now.Load() != s.restores {
		return errOvertaken
	}
	return nil
}

func (fsmSnapshot) Release() {}
