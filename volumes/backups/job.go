package backups

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"kineshim/volumes"
	"kineshim/volumes/capture"
	"kineshim/volumes/restic"
)

// job is one attempt to back up a volume.
type job struct {
	Server
	request Request
	volume  volumes.Volume
	result  *Result
	dir     *os.File
	// done means that result has the volume's own outcome, which another claim's failure doesn't change.
	done bool
}

func (j *job) open() (err error) {
	j.dir, err = j.Host.Open(j.volume.Path)
	if errors.Is(err, fs.ErrNotExist) && j.result.Source.Generation == 0 && j.volume.PV.Spec.HostPath != nil {
		return volumes.ErrUnused // the kubelet may create it for the first pod
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("%w. %s", err, j.volume.Remedy())
	}
	return err
}

// admit describes a capture as a backup, unless it must not supersede the last one.
func (j *job) admit(c capture.Result) (b volumes.Backup, err error) {
	b = volumes.Backup{
		Claim: j.volume.Claim, Time: c.At.UTC().Truncate(time.Second),
		Bytes: c.Bytes, DiskBytes: c.DiskBytes, Files: int64(c.Files + len(c.Mounts)),
	}
	if c.Torn == "" && len(c.Mounts) == 0 {
		b.Moment = c.At.UnixMicro()
	}
	if b.Source, err = j.Host.Identify(j.dir); err != nil {
		return b, err
	}

	// Such a volume would otherwise count as unused, which raises no alarm.
	hasExcluded := len(c.Unmatched) < len(j.volume.ExcludedPaths())
	if b.Files == 0 && hasExcluded {
		return b, fmt.Errorf("%s leaves no files to back up: exclude less, or set %s=false",
			volumes.ExcludeAnnotation, volumes.BackupAnnotation)
	}
	return j.result.Admit(b)
}

// upload stores the view. A refusal only goes into the result, so that the other claims continue.
func (j *job) upload(ctx context.Context, repo *restic.Repository, view string, c capture.Result) error {
	j.result.Pause = max(j.result.Pause, c.Pause)
	j.result.wasteful = j.result.Pause > 0

	b, err := j.admit(c)
	if err != nil {
		j.done = true
		j.result.Err = err
		return nil
	}

	from := restic.Source{Dir: view, Host: b.Server, Time: b.Time, Waiting: j.request.Waiting}
	if from.Tags, err = b.Tags(); err != nil {
		return err
	}
	if j.request.Progress != nil {
		from.Progress = func(bytes int64) { j.request.Progress(b.Claim, bytes) }
	}
	snapshot, err := repo.Backup(ctx, from)
	if err != nil {
		j.result.wasteful = j.result.Pause > 0 && j.result.Last != nil
		return err
	}

	b.ID = snapshot.ID
	b.Cluster = snapshot.Cluster
	j.result.Source = b.Source
	j.result.Last = &b
	j.result.Warning = strings.Join(j.warnings(c), "; ")
	j.done = true
	j.result.Err = j.Host.Record(j.result.Entry)
	return nil
}

// warnings returns phrases that complete "the backup is".
func (j *job) warnings(c capture.Result) (all []string) {
	if c.Torn != "" {
		all = append(all, fmt.Sprintf("not one point in time: %.200q changed, and the pause is off", c.Torn))
	}
	if len(c.Mounts) > 0 {
		all = append(all, fmt.Sprintf("without the mounts in it, such as %.200q", c.Mounts[0]))
	}
	if len(c.Unmatched) > 0 {
		all = append(all, fmt.Sprintf("not reduced by %s in %s, which matches no path from the volume's root",
			volumes.Quote(c.Unmatched[0]), volumes.ExcludeAnnotation))
	}
	for _, err := range j.volume.AnnotationErrors() {
		all = append(all, "made with a default: "+err.Error())
	}
	return all
}

// keepUnused keeps an earlier attempt's UnusedAt if the volume is still empty, so that a failure of
// the destination doesn't prevent the restore of its application.
func (j *job) keepUnused(ctx context.Context, unusedAt time.Time) {
	if unusedAt.IsZero() {
		return
	}
	if bytes, err := Measure(ctx, j.Host, j.volume.Path, time.Time{}); err == nil && bytes == 0 {
		j.result.UnusedAt = unusedAt
	}
}

// publish stores the outcome in the datastore.
func (j *job) publish(ctx context.Context, now time.Time) {
	r := j.result
	switch {
	case ctx.Err() != nil:
		r.Err = ctx.Err()
		return
	case errors.Is(r.Err, volumes.ErrUnused):
		r.UnusedAt = now
	case r.Err != nil:
		r.Problem = shorten(r.Err)
	case j.request.whySingly != "":
		if r.Warning != "" {
			r.Warning += "; "
		}
		r.Warning += "not from the same moment as the application's other claims: " + j.request.whySingly
	}

	if err := volumes.Publish(ctx, j.KV, r.Entry); err != nil {
		r.Err = fmt.Errorf("store the outcome: %w", err)
	}
}
