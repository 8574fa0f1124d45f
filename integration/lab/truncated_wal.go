package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// TruncateWAL is a power cut in which a data node's disk drops the end of its WAL, with at least one
// acknowledged write. The cluster must be armed, so that the other node has that write.
const TruncateWAL = "truncate-wal"

// walPosition is a place in the WAL. It is the same on both nodes of a paired cluster.
type walPosition struct {
	file   string
	offset int64
}

// cutPowerAfterWrite notes where the WAL will end, and cuts the power once a later write has been
// acknowledged.
func cutPowerAfterWrite(t *Trial, node string) error {
	ctx, cancel := context.WithTimeout(t.ctx, writeWithin)
	defer cancel()

	// One byte more, because PostgreSQL's versions disagree about the file at a segment's boundary.
	const query = "SELECT file_name || ' ' || file_offset FROM pg_walfile_name_offset(pg_current_wal_flush_lsn() + 1)"
	primary := t.Primary(ctx)
	if primary == "" {
		return errors.New("no node serves, so the WAL is kept")
	}
	text, err := t.Query(ctx, primary, query)
	if err != nil {
		return err
	}
	var end walPosition
	if _, err := fmt.Sscan(text, &end.file, &end.offset); err != nil {
		return err
	}

	if _, err := t.Load.WaitWrite(ctx, "", t.Load.Now()); err != nil {
		return err
	}
	status, err := t.Status(ctx, primary)
	if err != nil {
		return err
	}

	// A busy machine may have made the primary go solo.
	if status.GetMode() == "paired" && status.GetPrimary() == primary {
		t.walEnds.Store(node, end)
	}
	return t.cutPower(node)
}

// restorePowerWithLessWAL zeroes the rest of the WAL file.
func restorePowerWithLessWAL(t *Trial, node string) error {
	if err := t.restorePower(node); err != nil {
		return err
	}
	noted, ok := t.walEnds.LoadAndDelete(node)
	if !ok {
		t.Logf("%s may have the only copy of a write, so its WAL is kept", node)
		return nil
	}

	end := noted.(walPosition)
	path := filepath.Join(t.pgdata(node), "pg_wal", end.file)
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(content[end.offset:], func(b byte) bool { return b != 0 }) {
		return fmt.Errorf("%s has no WAL after byte %d of %s, despite a write", node, end.offset, end.file)
	}

	t.Logf("the WAL of %s now ends at byte %d of %s", node, end.offset, end.file)
	if err := os.Truncate(path, end.offset); err != nil {
		return err
	}
	return os.Truncate(path, int64(len(content)))
}

// HadWALTruncated reports whether TruncateWAL has hit the node in this trial.
func (t *Trial) HadWALTruncated(node string) bool {
	return slices.Contains(t.injected, fault{TruncateWAL, node})
}
