package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"kineshim/enroll/sites"
	"kineshim/internal/config/reload"
)

// all returns a voter for each membership, the oldest first. The result must not be modified.
func (w *witness) all() []*voter { return *w.voters.Load() }

// running returns the voters that have started, and haven't failed.
func (w *witness) running() []*voter {
	return slices.DeleteFunc(slices.Clone(w.all()), func(v *voter) bool { return v.err() != nil })
}

// voterOf returns nil if the witness isn't in that cluster.
func (w *witness) voterOf(cluster string) *voter {
	for _, v := range w.all() {
		if v.cluster == cluster {
			return v
		}
	}
	return nil
}

// startVoters starts all voters that it can. A broken one doesn't keep the others from voting.
func (w *witness) startVoters(context.Context) (stop func() error, err error) {
	if _, err := w.rescan(); err != nil {
		return nil, err
	}
	if len(w.running()) > 0 {
		return w.stopVoters, nil
	}

	var broken []error
	for _, v := range w.all() {
		broken = append(broken, fmt.Errorf("cluster %s: %w", v.cluster, v.err()))
	}
	return nil, errors.Join(append(broken, w.stopVoters())...)
}

func (w *witness) stopVoters() error {
	all := w.all()
	errs := make([]error, len(all))

	var wg sync.WaitGroup
	for i, v := range all {
		wg.Go(func() { errs[i] = v.stop() })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// rescan makes the voters match the data directory, and retries those that have failed. It doesn't
// interrupt the others. The reloader serializes the calls after the first.
func (w *witness) rescan() (reload.Outcome, error) {
	joined, err := sites.Memberships(w.cfg.DataDir, w.log)
	if err != nil {
		return reload.Outcome{}, err
	}
	shared := len(joined) > 1
	wasShared := w.shared.Swap(shared)
	tuneGarbageCollection(shared)

	result := reload.Outcome{Failed: map[string]string{}}
	for _, v := range w.all() {
		if !slices.ContainsFunc(joined, func(m sites.Membership) bool { return m.Cluster == v.cluster }) {
			v.retire()
			v.log.Info("left this cluster")
			result.Lines = append(result.Lines, fmt.Sprintf("left %s", v.site()))
		}
	}

	var next []*voter
	for _, m := range joined {
		v, isNew := w.ensureVoter(m)
		next = append(next, v)

		if err := v.err(); err != nil {
			result.Failed[v.cluster] = err.Error()
			result.Lines = append(result.Lines, fmt.Sprintf("warning: not voting in %s: %v", v.site(), err))
		} else if isNew {
			result.Lines = append(result.Lines, fmt.Sprintf("voting in %s", v.site()))
		}
	}

	// A new site must not become the diskReporter, which would repeat an open alarm.
	slices.SortStableFunc(next, func(a, b *voter) int { return a.started.Compare(b.started) })
	previous := *w.voters.Swap(&next)

	starting := len(previous) == 0 // startVoters reports the failure
	if !starting && !shared && next[0].err() != nil {
		w.voterFailed(next[0])
	}

	if shared != wasShared {
		w.configureAlarms(next...)
	}
	return result, nil
}

// ensureVoter keeps a running voter unless the cluster has enrolled the witness again. An identity that
// has become unreadable is no reason to give up a vote.
func (w *witness) ensureVoter(m sites.Membership) (_ *voter, isNew bool) {
	v := w.voterOf(m.Cluster)
	if v == nil {
		return w.startVoter(m), true
	}

	replaced := m.Err == nil && m.Identity.ServerID != v.id.ServerID
	if replaced || v.err() != nil {
		v.retire()
		return w.startVoter(m), true
	}

	v.readName()
	return v, false
}

// retire stops a voter while the process continues.
func (v *voter) retire() {
	if err := v.stop(); err != nil {
		v.log.Warn("the voter did not stop cleanly", "as", v.id.ServerID, "error", err)
	}
}
