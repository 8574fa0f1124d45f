package backups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/volumes"
)

const (
	// timerSlack leaves time for the timer, so that backups start at most their interval apart.
	timerSlack = 2 * time.Minute
	// A failed backup is retried after retryBackup. Each attempt may pause the pods, so retrySlowly
	// applies once the backup is overdue by retryQuicklyFor.
	retryBackup     = 10 * time.Minute
	retrySlowly     = time.Hour - timerSlack
	retryQuicklyFor = 2 * time.Hour
	// retrySoonMark follows the record of a failed attempt to which retrySlowly doesn't apply.
	retrySoonMark = "retry soon\n"
)

// attempt returns the file whose time is that of the last scheduled attempt, and the content that it has
// unless the destination or the volume's source has changed since.
func (s Server) attempt(st State, v volumes.Volume) (path, content string) {
	return s.workDir(v.UID) + ".attempt", fmt.Sprintln(st.repository(), max(st.Known[v.UID].Source.Generation, 1))
}

func (s Server) recordAttempt(st State, v volumes.Volume, began time.Time, mark string) error {
	path, content := s.attempt(st, v)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(path, []byte(content+mark), 0o600); err != nil {
		return err
	}
	return os.Chtimes(path, began, began)
}

func (s Server) isDue(st State, v volumes.Volume) bool {
	e := st.Known[v.UID]
	period := v.Interval() - min(timerSlack, v.Interval()/10)
	current := e.Last != nil && e.Last.Source == e.Source && e.Problem == "" && st.within(period, e.Last.Time)
	overdue := !st.isFresh(v) || (e.Last != nil && !st.within(v.Interval()+retryQuicklyFor, e.Last.Time))

	path, want := s.attempt(st, v)
	content, readErr := os.ReadFile(path)
	info, statErr := os.Stat(path)
	recorded, retrySoon := strings.CutSuffix(string(content), retrySoonMark)

	switch {
	case readErr != nil || statErr != nil:
		return !current
	case recorded != want:
		return true
	case e.Problem != "" && overdue && !retrySoon:
		return !st.within(min(retrySlowly, period), info.ModTime())
	}
	return !current && !st.within(min(retryBackup, period), info.ModTime())
}

// inStep returns an application's claims that are due, by UID, and those that are backed up early
// to share their pause. A claim never follows one with a shorter interval, or one that is only
// being retried because it is unused or has failed. But a recovery needs all claims from one pause.
func (st State) inStep(application []volumes.Volume, due map[string]bool) []volumes.Volume {
	var longest time.Duration
	for _, v := range application {
		if e := st.Known[v.UID]; due[v.UID] && e.Problem == "" && e.UnusedAt.IsZero() {
			longest = max(longest, v.Interval())
		}
	}

	recovers := !slices.ContainsFunc(application, func(v volumes.Volume) bool { return v.PlannedLoss() == 0 })
	hasWork := slices.ContainsFunc(application, func(v volumes.Volume) bool {
		return due[v.UID] && st.Known[v.UID].UnusedAt.IsZero()
	})
	if recovers && hasWork {
		return application
	}

	return slices.DeleteFunc(slices.Clone(application), func(v volumes.Volume) bool {
		follows := v.Interval() <= longest && st.Known[v.UID].Problem == ""
		return !due[v.UID] && !follows
	})
}

// hasUnreportedLoss reports whether a volume looks fine, although its source isn't at its path, as after a
// recovery. An attempt then reports that, with the remedy.
func (s Server) hasUnreportedLoss(e volumes.Entry, path string) bool {
	if e.Last == nil || e.Problem != "" {
		return false
	}
	found, err := fsutil.Within(pollEvery, "open", path, func(path string) (volumes.Source, error) {
		dir, err := s.Host.Open(path)
		if err != nil {
			return volumes.Source{}, err
		}
		defer dir.Close()
		return s.Host.Identify(dir)
	})
	return !errors.Is(err, fsutil.ErrStalled) && !found.Is(e.Source)
}
