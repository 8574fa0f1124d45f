package k3smove

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kineshim/k3s/k3sdata"
)

const migrateCommand, leaveCommand = "migrate", "leave"

// move stops k3s, backs it up, calls change, and starts and verifies k3s. If any of that fails or
// ctx is canceled, it rolls back.
func (h *Host) move(ctx context.Context, j *journal, configFiles []string, change func() error) (err error) {
	if j.WasRunning, err = h.k3sRuns(ctx); err != nil {
		return err
	}
	if j.dir, err = newBackupDir(h.K3s, j.Command); err != nil {
		return err
	}
	if err := j.advance(begun); err != nil {
		return err
	}
	for _, step := range []func() error{
		func() error { return h.hold(ctx, j) },
		func() error {
			h.say("Backing up k3s's files to %s.", j.dir)
			return h.backUp(j, configFiles)
		},
		change,
		func() error { return j.advance(switched) },
		func() error { return h.finish(ctx, j) },
	} {
		if err = ctx.Err(); err == nil {
			err = step()
		}
		if err != nil {
			return h.rollBackAfter(ctx, j, err)
		}
	}
	return nil
}

// finish starts k3s with the new datastore, and verifies it.
func (h *Host) finish(ctx context.Context, j *journal) error {
	if err := errors.Join(h.reinspect(), h.release(ctx)); err != nil {
		return err
	}
	if err := h.start(ctx); err != nil {
		return err
	}
	switch answer, err := h.awaitAPI(ctx); {
	case err != nil:
		return err
	case answer.uid != j.UID:
		return errors.New("k3s has started with another cluster: its namespace kube-system has a different UID")
	case answer.revision < j.Revision:
		return fmt.Errorf("k3s doesn't use the new datastore: it is at revision %d, not at %d or later",
			answer.revision, j.Revision)
	}
	if j.Command == migrateCommand {
		if err := h.checkNextStart(ctx); err != nil {
			return err
		}
	}
	finished := *j
	finished.Finished = true
	if err := finished.advance(done); err != nil {
		return err
	}
	*j = finished
	return nil
}

// checkNextStart finds what k3s has just written and will trip over when it is restarted.
func (h *Host) checkNextStart(ctx context.Context) error {
	if err := h.reinspect(); err != nil {
		return err
	}
	d, err := k3sdata.Diagnose(ctx, h.Datastore, h.K3s)
	if err != nil {
		return err
	}
	if d.BlocksStart() {
		return fmt.Errorf("k3s would fail at its next start: %s", strings.Join(d.Problems(), "; "))
	}
	return h.shareTokens(d.Tokens)
}

// rollBackAfter rolls back, and returns the cause with the outcome.
func (h *Host) rollBackAfter(ctx context.Context, j *journal, cause error) error {
	if ctx.Err() != nil {
		cause = errors.New("interrupted")
	} else if refusal, ok := errors.AsType[Refusal](cause); ok {
		cause = errors.New(string(refusal))
	}
	h.say("Rolling back: %v", cause)
	started := j.Phase == switched
	if err := h.rollBack(context.WithoutCancel(ctx), j); err != nil {
		return fmt.Errorf("%w\nthe rollback failed too: %w\nthe old data is intact, in %s or in %s. "+
			"Fix the cause, and run %s again", cause, err, h.dbPath(""), j.dir, j.command())
	}
	return fmt.Errorf("%w\nrolled back: k3s has its old configuration and datastore%s", cause,
		when(started, ". If the API was available in between: "+restartClients))
}

// restartClients is the remedy after the revision has decreased. Clients would miss changes until
// it had caught up.
const restartClients = "reboot the agents, and restart the pods that use the API"

// rollBack returns to the state before a move, from any phase.
func (h *Host) rollBack(ctx context.Context, j *journal) error {
	if j.Phase != begun && j.Phase != restored {
		if err := j.advance(undoing); err != nil {
			return err
		}
		if err := h.hold(ctx, j); err != nil {
			return err
		}
		if err := h.restoreFiles(j); err != nil {
			return err
		}
	}
	if err := errors.Join(j.advance(restored), h.reinspect()); err != nil {
		return err
	}
	if j.StopsKineshim {
		if err := h.do(ctx, "enable --now "+kineshimUnit); err != nil {
			return err
		}
	}
	if err := h.release(ctx); err != nil {
		return err
	}
	if j.WasRunning {
		if err := h.start(ctx); err != nil {
			return err
		}
	}
	if err := j.advance(undone); err != nil || !j.WasRunning {
		return err
	}
	if j.Command == migrateCommand && len(j.Others) > 0 {
		h.say("Start k3s with the old datastore on %s too: an etcd needs a majority of its members.",
			strings.Join(j.Others, " and "))
	} else if _, err := h.awaitAPI(ctx); err != nil {
		h.say("Warning: k3s has its old files again, but: %v", err)
	}
	return nil
}

// resume deals with an interrupted move before command runs. It reports whether the command has
// nothing left to do.
func (h *Host) resume(ctx context.Context, j *journal, command string) (finished bool, err error) {
	if !j.interrupted() {
		return false, nil
	}
	if j.Command != command || j.Finished {
		return true, refuse("%s was interrupted: run it again first", j.command())
	}
	h.say("An earlier %s was interrupted. Its backup is in %s.", j.command(), j.dir)
	if j.Phase != switched {
		ok, err := h.agree(ctx, command, "Roll it back.", "Start over.")
		if !ok {
			return true, err
		}
		h.Yes = h.Yes || !h.Replace // replacing keys has a confirmation of its own
		return false, h.rollBack(ctx, j)
	}
	if ok, err := h.agree(ctx, command, "Start k3s with the new datastore, which has all data, and verify it."); !ok {
		return true, err
	}
	if err := h.finish(ctx, j); err != nil { // no rollback: k3s may have been in use for a long time
		return true, fmt.Errorf("%w\nfix the cause, and run %s again, or go back with shimctl k3s migrate --undo",
			err, j.command())
	}
	h.reportDone(ctx, j)
	return true, nil
}

func (h *Host) reportDone(ctx context.Context, j *journal) {
	if j.Command == migrateCommand {
		h.reportMigrated(j)
	} else {
		h.reportLeft(ctx, j)
	}
}

// begin locks out other commands, and returns the latest move's journal.
func (h *Host) begin(ctx context.Context) (last *journal, unlock func(), err error) {
	if err := h.requireUnit(ctx); err != nil {
		return nil, nil, err
	}
	if unlock, err = h.lock(); err != nil {
		return nil, nil, err
	}
	if last, err = lastJournal(h.K3s); err != nil {
		unlock()
		return nil, nil, err
	}
	return last, unlock, nil
}

// Undo returns to the datastore and the configuration from before the latest migration, or from
// before a move that was interrupted.
func (h *Host) Undo(ctx context.Context) error {
	j, unlock, err := h.begin(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if !j.interrupted() && (j == nil || j.Command != migrateCommand || j.Phase != done) {
		return refuse("there is no migration to undo on this server. To move kineshim's data into k3s's own " +
			"datastore: shimctl k3s leave")
	}
	inUse := j.Phase == done || j.Phase == switched
	if inUse {
		if err := h.checkBackup(j); err != nil {
			return err
		}
		if j.Command == migrateCommand {
			h.say("EVERY CHANGE SINCE THE MIGRATION WILL BE LOST to k3s. To keep them, use shimctl k3s leave instead.")
			if err := h.checkOthersBeforeUndo(ctx); err != nil {
				return err
			}
		}
	}
	if ok, err := h.agree(ctx, "undo", "Stop k3s. Pods keep running.",
		"Restore its datastore, certificates and configuration from "+j.dir+".", "Start k3s."); !ok {
		return err
	}
	j.WasRunning = true
	if err := h.rollBack(context.WithoutCancel(ctx), j); err != nil {
		return fmt.Errorf("%w\nfix the cause, and run shimctl k3s migrate --undo again", err)
	}
	if UsesNode(h.K3s, h.Config) {
		h.say("\nk3s uses kineshim, as it did before. kineshim's data is unchanged.")
		return nil
	}
	h.say("\nk3s has its old datastore again. kineshim's data is unchanged.")
	if inUse || j.Finished {
		h.say("The revision has decreased: %s.", restartClients)
	}
	return nil
}

// checkOthersBeforeUndo only warns if kineshim is unavailable, which may be why the operator goes
// back.
func (h *Host) checkOthersBeforeUndo(ctx context.Context) error {
	if h.Datastore != nil {
		if c, err := k3sdata.Read(ctx, h.Datastore); err == nil {
			return h.requireNoOtherAPIServer(ctx, c)
		}
	}
	h.say("Warning: kineshim is unavailable. Make sure that k3s is stopped on the other server: %s", stopCommand)
	return nil
}
