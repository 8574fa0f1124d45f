package transfer

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"kineshim/internal/timers"
	"kineshim/k3s/k3sdata"
	"kineshim/volumes"
)

// ErrNoAnswer means that the source has not updated its answer for a long time.
var ErrNoAnswer = errors.New("doesn't answer")

// Target is the asking side. It has one request at a time, and a server must have only one Target.
type Target struct {
	Key
	// Member is this server's name in kineshim.
	Member string
	// Progress gets the bytes that the source has uploaded for the current request.
	Progress func(bytes int64)

	current request
}

// Ask replaces any earlier request, and returns when the source has accepted the new one. The
// source answers a final request only once the claims have neither PVs nor running pods.
func (t *Target) Ask(ctx context.Context, all []Volume, final bool) error {
	t.current = request{ID: rand.Text(), Asked: time.Now(), AskedBy: t.Member, Volumes: all, Final: final}
	err := k3sdata.Update(ctx, t.KV, volumes.MovePrefix+t.Source, func([]byte) ([]byte, error) {
		return json.Marshal(t.current)
	})
	if err != nil {
		return err
	}

	_, err = t.await(ctx, func(a answer) bool { return a.Accepted })
	return err
}

// Snapshots waits for the answer to the current request: one snapshot for each of its volumes.
func (t *Target) Snapshots(ctx context.Context) ([]volumes.Backup, error) {
	a, err := t.await(ctx, answer.complete)
	if err != nil {
		return nil, err
	}
	if got, want := len(a.Snapshots), len(t.current.Volumes); got != want {
		return nil, fmt.Errorf("%s has answered with %d snapshots for %d volumes", t.Source, got, want)
	}
	return a.Snapshots, nil
}

// Withdraw deletes the current request, which stops the source's work on it.
func (t *Target) Withdraw(ctx context.Context) error {
	err := t.update(ctx, t.current.ID, func(request) ([]byte, error) { return nil, nil })
	if errors.Is(err, errWithdrawn) {
		return nil
	}
	return err
}

// await retries failed reads, so that it outlasts a failover.
func (t *Target) await(ctx context.Context, reached func(answer) bool) (answer, error) {
	var last answer
	var readErr error
	for heard := time.Now(); time.Since(heard) < volumes.MoveSilenceLimit; {
		var q request
		q, readErr = t.read(ctx)
		switch {
		case readErr != nil:
		case q.ID != t.current.ID:
			return last, errWithdrawn
		case q.Answer.Error != "":
			return last, fmt.Errorf("on %s: %s", t.Source, q.Answer.Error)
		case reached(q.Answer):
			return q.Answer, nil
		case q.Answer.Updates != last.Updates:
			last = q.Answer
			heard = time.Now()
			t.Progress(last.UploadedBytes)
		}

		if !timers.Sleep(ctx, t.Poll) {
			return last, ctx.Err()
		}
	}

	if readErr != nil {
		return last, readErr
	}
	return last, fmt.Errorf("%s %w. It needs the same release of kineshim as this server, and a running k3s. "+
		"On %[1]s, check: systemctl status kineshim-volumes.timer kineshim-volumes.service", t.Source, ErrNoAnswer)
}
