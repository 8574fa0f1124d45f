package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/commitlog"
	"kineshim/postgres/timelines"
)

// segmentNumbers is how many names the files of pg_xact have before they wrap around.
const segmentNumbers = 1 << 32 / commitlog.XIDsPerFile

// checkCommitLog returns why recovery can't restore the end of pg_xact, or "" if it can. An error
// means that this is unknown.
func (in *Inspector) checkCommitLog(ctx context.Context, d postgres.DataState) (string, error) {
	const missing = "the end of pg_xact is missing"
	if in.process.Running() || !lacksCommitLog(in.cfg.DataDir, d.NextXID) {
		return "", nil
	}

	// On a standby, d.NextXID can be ahead of what has been flushed.
	flushed, err := in.readCheckpointXID(ctx, d)
	if damage.LacksAccess(err) {
		if err = in.ensureAccess(); err == nil {
			flushed, err = in.readCheckpointXID(ctx, d)
		}
	}

	switch {
	case ctx.Err() != nil:
		return "", ctx.Err()
	case wasInterrupted(err):
		return "", fmt.Errorf("%w: %w", postgres.ErrPrograms, err)
	case damage.LacksAccess(err), damage.LacksResources(err):
		return "", err
	case err != nil: // also without pg_waldump, which is optional
		return fmt.Sprintf("%s, and the last checkpoint can't be read: %v", missing, err), nil
	case lacksCommitLog(in.cfg.DataDir, flushed):
		return missing, nil
	}
	return "", nil
}

// readCheckpointXID returns the next transaction ID in the WAL record from which recovery starts.
func (in *Inspector) readCheckpointXID(ctx context.Context, d postgres.DataState) (uint32, error) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	// The record may continue in the next file. pg_waldump reads only the files that it is given.
	first := timelines.WALName(d.CheckpointTimeline, d.Checkpoint, d.WALSegmentBytes)
	last := timelines.WALName(d.CheckpointTimeline, d.Checkpoint+record.LSN(d.WALSegmentBytes), d.WALSegmentBytes)
	if _, err := os.Stat(filepath.Join(in.dir.WALDir(), last)); errors.Is(err, fs.ErrNotExist) {
		last = first
	}

	var out strings.Builder
	cmd := in.runner.Command(syscall.SIGKILL, "pg_waldump",
		"--path", in.dir.WALDir(), "--limit", "1", "--start", d.Checkpoint.String(), first, last)
	cmd.Stdout = &out
	if err := in.runner.RunCommand(ctx, cmd, nil); err != nil {
		return 0, err
	}

	var xidEpoch, xid uint32
	_, field, _ := strings.Cut(out.String(), "; xid ")
	if _, err := fmt.Sscanf(field, "%d:%d", &xidEpoch, &xid); err != nil {
		return 0, fmt.Errorf("pg_waldump printed no checkpoint: %q", out.String())
	}
	return xid, nil
}

// lacksCommitLog reports whether pg_xact ends before the transactions that the last checkpoint has
// written. Recovery would silently recreate the page, and their rows would count as aborted.
func lacksCommitLog(dataDir string, nextXID uint32) bool {
	// After a clone or a rewind, pg_control may be newer than the other files.
	if _, err := os.Lstat(filepath.Join(dataDir, "backup_label")); !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	entries, err := os.ReadDir(filepath.Join(dataDir, commitlog.Dir))
	if err != nil || nextXID <= commitlog.FirstNormalXID { // PostgreSQL reports the error
		return false
	}
	last := uint64(nextXID - 1)
	for _, e := range entries {
		number, err := strconv.ParseUint(e.Name(), 16, 32)
		switch ahead := (number - last/commitlog.XIDsPerFile) % segmentNumbers; {
		case err != nil:
		case ahead == 0:
			info, err := e.Info()
			return err == nil && info.Size() <= int64(last%commitlog.XIDsPerFile/commitlog.XIDsPerByte)
		case ahead < segmentNumbers/2: // a vacuum may have removed the earlier one
			return false
		}
	}
	return true
}
