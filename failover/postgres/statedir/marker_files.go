package statedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"kineshim/failover/postgres"
	"kineshim/internal/fsutil"
)

// DataMarker is data.json, which records whether the data directory is complete. It is written
// durably before the first destructive step, and is written again after the last one.
type DataMarker struct {
	Complete bool `json:"complete"`
	// What created the data directory: "initdb", "clone", "rewind".
	What string `json:"what"`
	// SystemID is the database's identifier, once it is known.
	SystemID uint64 `json:"systemID,string"`
	// NeedsUpstream: the data directory becomes consistent only with WAL from the peer. That is the
	// case after a rewind, until the first start has succeeded.
	NeedsUpstream bool      `json:"needsUpstream,omitempty"`
	At            time.Time `json:"at"`
}

func (d *Dir) DataMarkerPath() string { return d.Path("data.json") }

func (d *Dir) PromotionMarkerPath() string { return d.Path("promotion.json") }

// ErrBadMarker: the marker file is corrupt. A disk that loses acknowledged writes may leave it
// empty after a power loss.
var ErrBadMarker = errors.New("the file is damaged")

// ReadMarker reads a marker into out. Without such a file it returns false and leaves out
// unchanged.
func ReadMarker(path string, out any) (bool, error) {
	b, err := fsutil.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if err := json.Unmarshal(b, out); err != nil {
		return false, fmt.Errorf("%s: %w: %w", path, ErrBadMarker, err)
	}
	return true, nil
}

// ReadPromotion reads promotion.json. If that is damaged, this node may have begun the data
// directory's timeline, as after a promotion that was interrupted.
func (d *Dir) ReadPromotion() (postgres.Promotion, error) {
	var p postgres.Promotion
	_, err := ReadMarker(d.PromotionMarkerPath(), &p)
	if errors.Is(err, ErrBadMarker) {
		return postgres.Promotion{Epoch: 1}, nil
	}
	return p, err
}

func (d *Dir) WriteMarker(path string, content any) error {
	b, err := json.MarshalIndent(content, "", "  ")
	if err != nil {
		return err
	}
	return d.WriteDurably(path, append(b, '\n'))
}

func (d *Dir) MarkData(complete bool, what string, systemID uint64, needsUpstream bool) error {
	err := d.WriteMarker(d.DataMarkerPath(), DataMarker{complete, what, systemID, needsUpstream, time.Now().UTC()})
	if err != nil {
		return fmt.Errorf("marker: %w", err)
	}
	d.log.Debug("data directory marked", "complete", complete, "what", what, "systemID", systemID)
	return nil
}
