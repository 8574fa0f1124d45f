package backups

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/volumes"
	"kineshim/volumes/capture"
	"kineshim/volumes/kept"
	"kineshim/volumes/restic"
	"kineshim/workloads/kube"
)

// Request asks for the backup of claims that share a pause.
type Request struct {
	// Volumes are one of the groups that PauseGroups returns, or a part of one.
	Volumes []volumes.Volume
	// Progress, if set, gets the bytes of a claim that have been transferred so far.
	Progress func(claim volumes.Claim, bytes int64)
	// Waiting, if set, is called when an upload waits for the repository's lock.
	Waiting func()

	// whySingly says why the application's claims don't all share the pause.
	whySingly string
}

// Result describes an attempt to back up a claim.
type Result struct {
	volumes.Entry
	Pause time.Duration
	// Err may be volumes.ErrUnused.
	Err error

	// wasteful means that the attempt may have paused pods, and that a retry would start over.
	wasteful bool
}

// deservesQuickRetry reports whether a failed attempt has cost the application nothing, or was a
// first upload, which the next attempt continues.
func (r Result) deservesQuickRetry() bool {
	captureFailed := errors.Is(r.Err, capture.ErrTooBusy) || errors.Is(r.Err, capture.ErrInconsistent) ||
		errors.Is(r.Err, capture.ErrNoSpace)
	return r.Problem != "" && !captureFailed && !r.wasteful
}

// PauseGroups groups volumes by application, and keeps their order. A volume whose pause is off is
// alone. With an error, it also returns groups, which may be too small.
func (s Server) PauseGroups(ctx context.Context, all []volumes.Volume) (groups [][]volumes.Volume, err error) {
	var pausing []volumes.Volume
	perNamespace := map[string]int{}
	for _, v := range all {
		if v.Pauses() {
			pausing = append(pausing, v)
			perNamespace[v.Namespace]++
		} else {
			groups = append(groups, []volumes.Volume{v})
		}
	}

	var shared [][]string
	for namespace, count := range perNamespace {
		if count > 1 && err == nil {
			var pods []core.Pod
			pods, err = s.localPods(ctx, namespace)
			shared = append(shared, volumes.SharedByPods(pods)...)
		}
	}
	return append(volumes.Applications(pausing, shared), groups...), err
}

func (s Server) localPods(ctx context.Context, namespace string) ([]core.Pod, error) {
	pods, err := kube.List[core.Pod](ctx, s.Kube, kube.Pods.In(namespace), kube.Selector{})
	return slices.DeleteFunc(pods, func(p core.Pod) bool { return p.Spec.NodeName != s.Host.Server }), err
}

// BackUp backs up claims now, publishes their outcomes, and returns those in the request's order.
// The caller holds the claims' locks.
func (s Server) BackUp(ctx context.Context, request Request) ([]Result, error) {
	st, err := s.Observe(ctx) // the caller may have waited for long
	if err != nil {
		return nil, err
	}

	results := make([]Result, len(request.Volumes))
	var jobs []*job
	for i, requested := range request.Volumes {
		r := &results[i]
		r.Entry = st.Known[requested.UID]
		r.Claim = requested.Claim
		r.Outcome = volumes.Outcome{}

		j := &job{Server: s, request: request, result: r}
		if j.volume, r.Err = s.findCovered(st, r.Claim); r.Err != nil {
			continue
		}
		if r.Err = j.open(); r.Err != nil {
			j.publish(ctx, st.Now)
			continue
		}
		defer j.dir.Close()
		jobs = append(jobs, j)
	}
	if len(jobs) == 0 {
		return results, nil
	}

	failed := s.runJobs(ctx, st.Options, jobs)
	for _, j := range jobs {
		if !j.done {
			j.result.Err = failed
			j.keepUnused(ctx, st.Known[j.volume.UID].UnusedAt)
		}
		j.publish(ctx, st.Now)
	}
	return results, nil
}

func (s Server) findCovered(st State, claim volumes.Claim) (volumes.Volume, error) {
	v, err := volumes.Find(st.Volumes, claim.Ref())
	if err != nil {
		return v, err
	}
	if v.Claim != claim {
		return v, errors.New("the claim has just been recreated: try again")
	}
	return v, s.Covers(v)
}

// runJobs backs up the volumes together, or else singly. Its error is that of the jobs that aren't done.
func (s Server) runJobs(ctx context.Context, o restic.Options, jobs []*job) error {
	repo, err := restic.Open(ctx, o)
	if err != nil {
		return err
	}
	defer repo.Close()

	if err := mergeStored(ctx, repo, jobs); err != nil {
		return err
	}
	err = s.captureTogether(ctx, repo, jobs)
	if err == nil || len(jobs) == 1 {
		return err
	}

	for _, j := range jobs {
		j.request.whySingly = shorten(err)
	}
	for _, j := range jobs {
		if j.done {
			continue
		}
		if err := mergeStored(ctx, repo, []*job{j}); err != nil {
			return err
		}
		if err := s.captureTogether(ctx, repo, []*job{j}); err != nil {
			j.done = true
			j.result.Err = err
		}
	}
	return nil
}

// mergeStored adds what the repository knows, because the datastore may have been restored. It
// precedes each capture, so that no pod is paused while the destination is down.
func mergeStored(ctx context.Context, repo *restic.Repository, jobs []*job) error {
	stored, err := List(ctx, repo)
	if err != nil {
		return err
	}

	for _, j := range jobs {
		for _, earlier := range stored {
			if earlier.UID == j.volume.UID {
				j.result.Merge(earlier.Entry())
			}
		}
	}
	return nil
}

func (s Server) captureTogether(ctx context.Context, repo *restic.Repository, jobs []*job) error {
	if len(jobs) > 1 && slices.ContainsFunc(jobs, func(j *job) bool { return !j.volume.Pauses() }) {
		return errors.New("a claim's pause has just been turned off")
	}

	var pods []core.Pod
	listPods := func(ctx context.Context) (uids []string, err error) {
		pods, err = s.localPods(ctx, jobs[0].volume.Namespace)
		pods = slices.DeleteFunc(pods, func(p core.Pod) bool {
			return !slices.ContainsFunc(jobs, func(j *job) bool { return slices.Contains(volumes.ClaimsOf(p), j.volume.Ref()) })
		})
		for _, p := range pods {
			uids = append(uids, string(p.UID))
		}
		return uids, err
	}

	var sources []capture.Source
	var uploads []capture.Upload
	for _, j := range jobs {
		j.result.wasteful = true // until its upload knows better
		sources = append(sources, capture.Source{
			Dir: j.dir, WorkDir: s.workDir(j.volume.UID), Exclude: j.volume.ExcludedPaths(), NoPause: !j.volume.Pauses(),
			Pods: listPods, Tolerance: func() capture.Tolerance { return toleranceOf(pods, time.Now()) },
			Kept: kept.In(s.Host.StateDir), KeepAs: s.keepAs(j.volume),
		})
		uploads = append(uploads, func(ctx context.Context, view string, c capture.Result) error {
			return j.upload(ctx, repo, view, c)
		})
	}
	return capture.RunTogether(ctx, sources, uploads)
}

// shorten limits an error, which may quote file names, to a line for the datastore.
func shorten(err error) string {
	return fmt.Sprintf("%.1000s", strings.Join(strings.Fields(err.Error()), " "))
}

func (s Server) workDir(uid string) string {
	return filepath.Join(s.Host.StateDir, "work", url.PathEscape(uid))
}
