package restarts

import (
	"context"
	"encoding/json"
	"time"

	"kineshim/internal/timers"
	"kineshim/k3s/k3sdata"
)

const (
	// backupTimeout limits the backup before the window's reboot. After it, the server reboots anyway.
	backupTimeout = 10 * time.Minute
	// backupStopGrace lets a canceled backup thaw its pods. One that hangs on a mount is left behind.
	backupStopGrace = 15 * time.Second
	// backupFreshFor is how long a reboot may be held up after its backup, without needing another.
	backupFreshFor = 3 * time.Minute
	// recordTimeout limits the attempts to store a WindowReboot. kineshim-restart.service's stop allows for it.
	recordTimeout = 10 * time.Second
)

// backingUp is the Waiting of a turn during its backup.
const backingUp = "it is backing up its volumes before the reboot"

// RebootBackup backs up a server's opted-in claims before the update window reboots it. It runs beside
// the job's steps, which keep reporting, and notice a cancellation.
type RebootBackup struct {
	// Run reports whether there are such claims, and all have a new backup. nil: there are none.
	Run func(context.Context) bool

	last *backupAttempt
}

// backupAttempt is one call of RebootBackup.Run.
type backupAttempt struct {
	request string
	began   time.Time
	cancel  context.CancelFunc

	// The fields after done may be read once it is closed.
	done      chan struct{}
	ended     time.Time
	succeeded bool
}

func (b *RebootBackup) start(ctx context.Context, request string) {
	b.Stop()

	ctx, cancel := context.WithTimeout(ctx, backupTimeout)
	a := &backupAttempt{request: request, began: time.Now(), cancel: cancel, done: make(chan struct{})}
	b.last = a

	go func() {
		defer close(a.done)
		defer cancel()
		a.succeeded = b.Run(ctx) && ctx.Err() == nil
		a.ended = time.Now()
	}()
}

// Stop ends a backup that is still running. Call it before the process exits.
func (b *RebootBackup) Stop() {
	if b.last == nil {
		return
	}

	b.last.cancel()
	select {
	case <-b.last.done:
	case <-time.After(backupStopGrace):
	}
}

func (a *backupAttempt) hasEnded() bool {
	select {
	case <-a.done:
		return true
	default:
		return false
	}
}

// isRunning is false for a backup that hangs after its timeout.
func (a *backupAttempt) isRunning() bool {
	return !a.hasEnded() && time.Since(a.began) <= backupTimeout+backupStopGrace
}

// hasBackedUp reports whether the last backup was for the request, and has succeeded.
func (b *RebootBackup) hasBackedUp(request string) bool {
	a := b.last
	return a != nil && a.request == request && a.hasEnded() && a.succeeded
}

// awaitsBackup starts the backup that precedes the window's reboot, and reports whether the reboot must
// still wait for it. The last checks of the cluster's health must come after this.
func (s *step) awaitsBackup(ctx context.Context, own *Turn) bool {
	b, q := &s.Backup, s.request
	if b.Run == nil || !q.Unattended || own.Action != Reboot {
		return false
	}

	isMissing := b.last == nil || b.last.request != q.ID
	isOutdated := b.hasBackedUp(q.ID) && time.Since(b.last.ended) > backupFreshFor

	switch {
	case isMissing, isOutdated:
		if own.Waiting = s.whyNoRebootYet(ctx); own.Waiting == "" {
			b.start(ctx, q.ID)
			own.Waiting = backingUp
		}
	case b.last.isRunning():
		own.Waiting = backingUp
	case own.Waiting == backingUp: // the step that reboots can't store that this is over
		own.Waiting = ""
	default:
		return false
	}
	return true
}

// whyNoRebootYet spares the pods the pause of a backup that would only get outdated.
func (s *step) whyNoRebootYet(ctx context.Context) string {
	if other := s.otherTurn().Waiting; other != "" {
		return other
	}
	if err := s.requireReady(ctx, s.request); err != nil {
		return reason(err)
	}
	return reason(s.server.RequireUninhibited(ctx, Reboot))
}

// recordReboot must follow systemd's acceptance of the reboot. If the key came first, a refusal or the
// death of this process would leave it behind, and an operator's poweroff would pass for this reboot.
// Without the key, the reboot is excluded from recovery like any other, and the alarm says that.
func (s *step) recordReboot(ctx context.Context, own Turn) {
	q := s.request
	if !s.Backup.hasBackedUp(q.ID) {
		return
	}

	value, err := json.Marshal(WindowReboot{
		Request: q.ID, Cluster: q.Cluster, Server: own.Server, Instance: own.Instance, At: time.Now(),
	})
	if err != nil {
		return
	}

	// The reboot is already stopping this process.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	for k3sdata.Set(ctx, s.store.KV, RebootKey, value) != nil {
		if !timers.Sleep(ctx, time.Second) {
			return
		}
	}
}
