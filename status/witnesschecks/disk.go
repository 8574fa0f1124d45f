package witnesschecks

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/status/monitor"
)

const (
	// diskCheckInterval is how often the witness checks its free space.
	diskCheckInterval = 5 * time.Second
	// A witness has a few small files. These thresholds leave time to free some space.
	lowBytes, lowInodes = 32 << 20, 256
)

// DiskWatch warns when the witness's disk fills up, and keeps some inodes in reserve: a voter that
// can't write doesn't vote, and can't talk to a member that has restarted.
type DiskWatch struct {
	log     *slog.Logger
	reserve fsutil.InodeReserve

	mu    sync.Mutex // guards state
	state *monitor.WitnessDisk
}

// NewDiskWatch starts nothing.
func NewDiskWatch(dataDir string, log *slog.Logger) *DiskWatch {
	return &DiskWatch{log: log, reserve: fsutil.InodeReserve{Dir: dataDir, Files: fsutil.WitnessReserve}}
}

// Run checks the disk until ctx is canceled.
func (d *DiskWatch) Run(ctx context.Context) {
	t := time.NewTicker(diskCheckInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			d.Check()
		case <-ctx.Done():
			return
		}
	}
}

// Check measures the disk once, and adjusts the reserve.
func (d *DiskWatch) Check() {
	r, err := fsutil.SpaceOf(d.reserve.Dir)
	if err != nil {
		d.log.Debug("can't read the free space of the disk", "error", err)
		return
	}
	if released, err := d.reserve.Adjust(); err != nil {
		d.log.Debug("can't reserve inodes", "error", err)
	} else if released {
		d.log.Warn("no free inodes: released the reserved ones", "dir", d.reserve.Dir)
	}
	d.Update(r)
}

// Update records a measurement, and logs a change of the disk's state.
func (d *DiskWatch) Update(r fsutil.Usage) {
	now := &monitor.WitnessDisk{FreeBytes: r.Free, FreeInodes: r.FreeInodes, Inodes: r.Inodes, ReadOnly: r.ReadOnly}
	now.Low = r.ReadOnly || r.Free < lowBytes || r.Inodes > 0 && r.FreeInodes < lowInodes
	d.mu.Lock()
	was := d.state != nil && d.state.Low
	d.state = now
	d.mu.Unlock()
	switch {
	case now.ReadOnly && !was:
		d.log.Warn("the disk is read-only: a witness that can't write doesn't vote. "+
			"An SD card that does this is worn out: replace it", "dir", d.reserve.Dir)
	case now.Low && !was:
		d.log.Warn("the disk is nearly full: a witness that can't write doesn't vote. "+
			"Free some space; df -i shows the inodes",
			"dir", d.reserve.Dir, "freeBytes", r.Free, "freeInodes", r.FreeInodes)
	case was && !now.Low:
		d.log.Info("the disk has free space again", "dir", d.reserve.Dir)
	}
}

// Last is the result of the last check; nil if there was none.
func (d *DiskWatch) Last() *monitor.WitnessDisk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.state
}

// Condition returns the result of the last check.
func (d *DiskWatch) Condition(self string) health.Condition {
	state := d.Last()
	if state == nil {
		return health.Unsure(healthcode.DiskTrouble, self, observed.WitnessDisk{})
	}
	return health.FailIf(state.Low, healthcode.DiskTrouble, self,
		observed.WitnessDisk{ReadOnly: state.ReadOnly, FreeBytes: state.FreeBytes, FreeInodes: state.FreeInodes})
}
