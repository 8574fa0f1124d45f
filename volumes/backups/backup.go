package backups

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"kineshim/volumes"
	"kineshim/volumes/capture"
	"kineshim/volumes/restic"
)

// Result describes a successful backup.
type Result struct {
	volumes.Entry
	Pause time.Duration
}

// BackUp backs up a claim now, and publishes the outcome. The caller holds the claim's lock. progress may
// be nil. The error may be volumes.ErrUnused.
func (s Server) BackUp(ctx context.Context, claim volumes.Claim, progress func(bytes int64)) (Result, error) {
	st, err := s.Observe(ctx) // the caller may have waited for long
	if err != nil {
		return Result{}, err
	}
	v, err := volumes.Find(st.Volumes, claim.Ref())
	if err != nil {
		return Result{}, err
	}
	if v.Claim != claim {
		return Result{}, errors.New("the claim has just been recreated: try again")
	}
	if err := s.Covers(v); err != nil {
		return Result{}, err
	}
	j := job{Server: s, volume: v, progress: progress, result: Result{Entry: st.Known[v.UID]}}
	j.result.Claim = v.Claim
	j.result.Outcome = volumes.Outcome{}
	failed := j.run(ctx, st.Options)
	switch {
	case ctx.Err() != nil:
		return j.result, ctx.Err()
	case errors.Is(failed, volumes.ErrUnused):
		j.result.UnusedAt = st.Now
	case failed != nil:
		j.result.Problem = shorten(failed)
	}
	if err := volumes.Publish(ctx, s.KV, j.result.Entry); err != nil {
		return j.result, fmt.Errorf("store the outcome: %w", err)
	}
	return j.result, failed
}

// shorten limits an error, which may quote file names, to a line for the datastore.
func shorten(err error) string {
	return fmt.Sprintf("%.1000s", strings.Join(strings.Fields(err.Error()), " "))
}

func (s Server) workDir(uid string) string {
	return filepath.Join(s.Host.StateDir, "work", url.PathEscape(uid))
}

// job is one attempt to back up a volume.
type job struct {
	Server
	volume   volumes.Volume
	progress func(bytes int64)
	result   Result
}

func (j *job) run(ctx context.Context, o restic.Options) error {
	dir, err := j.Host.Open(j.volume.Path)
	if errors.Is(err, fs.ErrNotExist) && j.result.Source.Generation == 0 && j.volume.PV.Spec.HostPath != nil {
		return volumes.ErrUnused // the kubelet may create it for the first pod
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("%w. %s", err, j.volume.Remedy())
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	repo, err := restic.Open(ctx, o)
	if err != nil {
		return err
	}
	defer repo.Close()
	// The datastore may have been restored, and know less. Also, no pod is paused if the destination is down.
	stored, err := List(ctx, repo)
	if err != nil {
		return err
	}
	for _, earlier := range stored {
		if earlier.UID == j.volume.UID {
			j.result.Merge(earlier.Entry())
		}
	}
	if err := j.upload(ctx, repo, dir); err != nil {
		return err
	}
	return j.Host.Record(j.result.Entry)
}

func (j *job) upload(ctx context.Context, repo *restic.Repository, dir *os.File) (err error) {
	b := volumes.Backup{Claim: j.volume.Claim}
	if b.Source, err = j.Host.Identify(dir); err != nil {
		return err
	}
	var snapshot restic.Snapshot
	source := capture.Source{Dir: dir, Pods: j.pods, NoPause: !j.volume.Pauses(), WorkDir: j.workDir(b.UID)}
	captured, err := capture.Run(ctx, source, func(ctx context.Context, view string, c capture.Result) (err error) {
		b.Time = c.At.UTC().Truncate(time.Second)
		b.Bytes = c.Bytes
		b.DiskBytes = c.DiskBytes
		b.Files = int64(c.Files + len(c.Mounts))
		if b, err = j.result.Admit(b); err != nil {
			return err
		}
		tags, err := b.Tags()
		if err != nil {
			return err
		}
		from := restic.Source{Dir: view, Host: b.Server, Time: b.Time, Tags: tags, Progress: j.progress}
		snapshot, err = repo.Backup(ctx, from)
		return err
	})
	if err != nil {
		return err
	}
	b.ID = snapshot.ID
	b.Cluster = snapshot.Cluster
	j.result = Result{Entry: b.Entry(), Pause: captured.Pause}
	var warnings []string
	if captured.Torn != "" {
		warnings = append(warnings, fmt.Sprintf("not one point in time: %.200q changed, and the pause is off", captured.Torn))
	}
	if len(captured.Mounts) > 0 {
		warnings = append(warnings, fmt.Sprintf("without the mounts in it, such as %.200q", captured.Mounts[0]))
	}
	j.result.Warning = strings.Join(warnings, "; ")
	return nil
}

// pods returns the UIDs of the volume's pods on this server.
func (j *job) pods(ctx context.Context) (uids []string, err error) {
	pods, err := j.volume.Pods(ctx, j.Kube)
	for _, p := range pods {
		if p.Spec.NodeName == j.Host.Server {
			uids = append(uids, string(p.UID))
		}
	}
	return uids, err
}
