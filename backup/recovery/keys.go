package recovery

import (
	"context"
	"fmt"
	"io"
	"os"

	"kineshim/internal/health/observed"
	"kineshim/kineshim/snapshot"
)

// restoreKeys loads the staged snapshot into the datastore, unless that has happened already.
func (w *Worker) restoreKeys(ctx context.Context, s stage) error {
	if !s.has(snapshotFile) {
		return nil
	}
	w.report(observed.UnfinishedRecovery{Keys: w.plan.Keys})

	keys, revision, err := w.Count(ctx)
	if err != nil {
		return err
	}
	if w.plan.isRestored(keys, revision) { // before a crash, or by an operator
		return s.finish(snapshotFile)
	}
	if keys > 0 {
		return fmt.Errorf("stopped, because the datastore already has %d other keys. To replace them, stop k3s and run: "+
			"shimctl backup restore --from %s --recovery-key-file FILE. To give up the recovery, delete %s",
			keys, w.plan.From, s)
	}

	err = readFrom(s.path(snapshotFile), func(r io.Reader) error { return w.RestoreKeys(ctx, r) })
	if err != nil {
		return fmt.Errorf("can't restore the keys yet, so don't start k3s: %w", err)
	}
	return s.finish(snapshotFile)
}

// isRestored reports whether a datastore with that many keys, at that revision, has been through a
// restore. A restore makes the revision jump: to the clock's time, or else by a fixed amount.
func (p plan) isRestored(keys, revision int64) bool {
	jumpedToClock := revision > p.Revision && revision >= snapshot.FirstClockRevision
	jumpedByFallback := revision >= p.Revision+snapshot.FallbackJump

	// A forced promotion makes the revision jump too, but adds no keys.
	lacksKeys := keys == 0 && p.Keys != 0
	return (jumpedToClock || jumpedByFallback) && !lacksKeys
}

func readFrom(path string, read func(io.Reader) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return read(f)
}
