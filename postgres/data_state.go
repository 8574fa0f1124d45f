package postgres

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kineshim/internal/damage"
	"kineshim/internal/record"
)

// DataState describes the data on the disk, whether or not PostgreSQL runs.
type DataState struct {
	// Exists: there is a data directory that isn't empty.
	Exists bool
	// Complete: the data directory is complete and was created here. Otherwise Start refuses it,
	// and the fields from SystemID on are not valid.
	Complete bool
	// What created it: "initdb", "clone", "rewind"; "" if unknown.
	What string
	// Why it is incomplete; "" if it isn't.
	Why string
	// Interrupted: it is incomplete because the operation in What didn't finish, not through damage.
	Interrupted bool
	// NeedsUpstream is true from a rewind until WAL from the peer has made the data consistent.
	NeedsUpstream bool
	// SystemID is shared by all copies of one database.
	SystemID uint64
	// Timeline is the latest in pg_control, which may lag while PostgreSQL runs.
	Timeline uint32
	// CheckpointTimeline is the latest checkpoint's. After a promotion it stays behind Timeline
	// until the next checkpoint.
	CheckpointTimeline uint32
	// ControlState is pg_controldata's "Database cluster state", such as "shut down in recovery".
	ControlState string
	// MinRecovery is how far a standby must replay before it is consistent. It is 0 for a primary that
	// has finished a checkpoint since its promotion.
	MinRecovery record.LSN
	// Checkpoint is the position of the latest checkpoint. All WAL before it is in the data files.
	Checkpoint record.LSN
	// NextXID is the latest checkpoint's, without its epoch; 0: not known. A standby advances it
	// with each checkpoint that it replays, so there it can be from a later one than Checkpoint.
	NextXID uint32
	// WALSegmentBytes is the size of a WAL file.
	WALSegmentBytes uint64
	// Minimums are the smallest settings with which a standby can start from this data.
	Minimums  Minimums
	Promotion Promotion
	// Damage is what MarkDamaged has recorded about this data directory.
	Damage damage.Verdict
	// Verified is what MarkVerified has recorded.
	Verified Verified
	// Repair is what MarkRepaired has recorded.
	Repair Repair
}

// Rewindable reports whether pg_rewind accepts the data directory as it is. It must have been
// stopped cleanly. Before version 16, pg_rewind also mistakes the checkpoint's timeline for the
// data directory's.
func (d DataState) Rewindable() bool {
	clean := d.ControlState == "shut down" || d.ControlState == "shut down in recovery"
	return clean && d.CheckpointTimeline == d.Timeline
}

// MayHaveBegunTimeline reports whether this node may have begun the data directory's timeline, and
// not followed another node to it.
func (d DataState) MayHaveBegunTimeline() bool {
	return d.Promotion.Epoch != 0 && (d.Promotion.Timeline == 0 || d.Promotion.Timeline == d.Timeline)
}

// ParseControl reads pg_controldata's output, which is in English and identical in versions 14 to
// 18.
func (d *DataState) ParseControl(out string) error {
	fields := ControlFields(out)
	// With a wrong checksum, pg_controldata only warns, but nothing that it prints can be trusted.
	if strings.Contains(out, "WARNING: Calculated CRC checksum does not match") {
		return errors.New("pg_control is damaged: its checksum does not match")
	}
	var errs []error
	number := func(name string, bits int) uint64 {
		n, err := strconv.ParseUint(fields[name], 10, bits)
		if err != nil {
			errs = append(errs, fmt.Errorf("pg_controldata: %s: %w", name, err))
		}
		return n
	}
	lsn := func(name string) record.LSN {
		l, err := record.ParseLSN(fields[name])
		if err != nil {
			errs = append(errs, fmt.Errorf("pg_controldata: %s: %w", name, err))
		}
		return l
	}
	d.SystemID = number("Database system identifier", 64)
	d.CheckpointTimeline = uint32(number("Latest checkpoint's TimeLineID", 32))
	d.Timeline = max(d.CheckpointTimeline, uint32(number("Min recovery ending loc's timeline", 32)))
	d.ControlState = fields["Database cluster state"]
	d.MinRecovery = lsn("Minimum recovery ending location")
	d.Checkpoint = lsn("Latest checkpoint location")
	var xidEpoch uint32
	_, _ = fmt.Sscanf(fields["Latest checkpoint's NextXID"], "%d:%d", &xidEpoch, &d.NextXID)
	d.WALSegmentBytes = number("Bytes per WAL segment", 32)
	d.Minimums = ParseMinimums(fields)
	return errors.Join(errs...)
}

// ControlFields returns the values in pg_controldata's output by label.
func ControlFields(out string) map[string]string {
	fields := make(map[string]string)
	for line := range strings.Lines(out) {
		if name, value, ok := strings.Cut(line, ":"); ok {
			fields[name] = strings.TrimSpace(value)
		}
	}
	return fields
}

// Promotion is promotion.json: the epoch that began the data directory's timeline, if this node
// began it.
type Promotion struct {
	// Epoch is 0 if nothing has been promoted here since the data directory was created.
	Epoch uint64 `json:"epoch"`
	// FromTimeline is the timeline before the promotion. If Timeline is 0 and the data directory is
	// on a later one, it was promoted, but the process exited before recording that.
	FromTimeline uint32 `json:"fromTimeline"`
	// Timeline is what the promotion began; 0 until it is known to have happened.
	Timeline uint32 `json:"timeline"`
	// SwitchLSN is where Timeline left its parent.
	SwitchLSN record.LSN `json:"switchLSN"`
	// FinishedRecovery is true if the node has since finished a recovery after ErrSnapshotPending, or
	// has begun to. That writes WAL at a position which was never compared with the peer's.
	FinishedRecovery bool `json:"finishedRecovery,omitempty"`
}

// Verified is verified.json: the last complete scrub of the data directory that found no damage. It
// is removed with the data directory.
type Verified struct {
	// At is zero if there was none.
	At time.Time `json:"at"`
	// Keys: kine's table had a digest, and matched it.
	Keys bool `json:"keys"`
}

// Repair is repaired.json: how earlier damage has ended.
type Repair struct {
	// At is when a clone last replaced damaged data; zero: never. What had been found.
	At   time.Time `json:"at"`
	What string    `json:"what"`
	// Clones counts such clones since a scrub last found nothing to repair.
	Clones int `json:"clones,omitempty"`
	// WithdrawnAt is when a verdict was last withdrawn; zero: never. Withdrawn had been found.
	WithdrawnAt time.Time `json:"withdrawnAt,omitzero"`
	Withdrawn   string    `json:"withdrawn,omitempty"`
	// HandedOverAt is when this server last began an automatic switchover for a finding in an
	// application's database. It is zero if there was none.
	HandedOverAt time.Time `json:"handedOverAt,omitzero"`
}

// Values of DataState.What.
const (
	// Cloned is for a data directory that Clone has created.
	Cloned = "clone"
	// Upgraded is for a data directory that Adopt has moved into place.
	Upgraded = "upgrade"
)

// Tail is the WAL that a standby has beyond the point at which the peer's history left its own.
type Tail struct {
	// It begins on Timeline, and ends on LastTimeline.
	Timeline, LastTimeline uint32
	Fork, End              record.LSN
}

// TailSearch is what the timeline histories can't tell about a Tail.
type TailSearch struct {
	// OwnTimelines is true if the timelines that this node began after the fork count too, as after a
	// split or a forced promotion. The peer may have used their numbers.
	OwnTimelines bool
	// LatestFork is where the histories have diverged at the latest; 0 if that isn't known.
	LatestFork record.LSN
}

// Fork corrects the position at which the timeline histories diverge.
func (s TailSearch) Fork(byHistories record.LSN) record.LSN {
	if s.LatestFork == 0 {
		return byHistories
	}
	return min(byHistories, s.LatestFork)
}

// TailCommits are the transactions that committed in a Tail.
type TailCommits struct {
	// XIDs are their IDs, which PostgreSQL shows as xmin of the rows that they wrote.
	XIDs []uint32
	// Applications: some of them may have changed an application's database.
	Applications bool
}
