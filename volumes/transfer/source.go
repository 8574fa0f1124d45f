package transfer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/timers"
	"kineshim/volumes"
	"kineshim/workloads/kube"
)

// linger is how long the source waits for the move's next request. After that, the request waits
// for another run of the job, while the pods still run.
const linger = 20 * time.Second

// Source is the answering side. It changes neither Kubernetes' objects nor a volume's files, so it
// can be killed at any time. The next Serve then starts the request again.
type Source struct {
	Key
	Host volumes.Host
	Kube *kube.Client
	// Upload stores all of a directory, and returns the snapshot's ID, cluster, time and size.
	Upload func(ctx context.Context, u Upload) (volumes.Backup, error)
	// HaveProcesses reports whether any of these pods has a process on this server.
	HaveProcesses func(podUIDs []string) (bool, error)
}

// Upload is a directory to store.
type Upload struct {
	volumes.Claim
	Dir *os.File
	// Final means that the upload must fail if a file changes.
	Final    bool
	Progress func(bytes int64)
}

// Serve answers requests until no more arrive. A request's failure goes to the target.
func (s Source) Serve(ctx context.Context) error {
	for idleSince := time.Now(); time.Since(idleSince) < linger; {
		q, err := s.read(ctx)
		if err != nil {
			return err
		}
		if q.pending() {
			if err := s.serve(ctx, q); err != nil && !errors.Is(err, errWithdrawn) {
				return err
			}
			idleSince = time.Now()
		}

		if !timers.Sleep(ctx, s.Poll) {
			return ctx.Err()
		}
	}
	return nil
}

// job is the work on one request.
type job struct {
	Source
	request
	uploadedBytes atomic.Int64
	// pods has the UIDs of all pods that were seen using the volumes on this server.
	pods []string
}

func (s Source) serve(ctx context.Context, q request) error {
	j := &job{Source: s, request: q}
	untilWithdrawn, cancel := context.WithCancelCause(ctx)
	var heartbeat sync.WaitGroup
	heartbeat.Go(func() { cancel(j.keepAlive(untilWithdrawn)) })
	defer heartbeat.Wait()
	defer cancel(nil)

	snapshots, failure := j.run(untilWithdrawn)
	if untilWithdrawn.Err() != nil {
		return context.Cause(untilWithdrawn)
	}

	return j.reply(ctx, func(a *answer) {
		a.Snapshots = snapshots
		if failure != nil {
			a.Error = fmt.Sprintf("%.2000s", failure)
		}
	})
}

// keepAlive reports progress until the request is withdrawn. It ignores other errors, because an
// upload doesn't need the datastore, and the target notices a lasting silence.
func (j *job) keepAlive(ctx context.Context) error {
	for reported := time.Now(); timers.Sleep(ctx, j.Poll); {
		if q, err := j.read(ctx); err == nil && q.ID != j.ID {
			return errWithdrawn
		}
		if time.Since(reported) >= heartbeatEvery && j.reply(ctx, func(*answer) {}) == nil {
			reported = time.Now()
		}
	}
	return nil
}

func (j *job) reply(ctx context.Context, change func(*answer)) error {
	return j.update(ctx, j.ID, func(q request) ([]byte, error) {
		q.Answer.Updates++
		q.Answer.UploadedBytes = j.uploadedBytes.Load()
		change(&q.Answer)
		return json.Marshal(q)
	})
}
