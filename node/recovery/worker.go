package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/settings"
	"kineshim/internal/termsafe"
	"kineshim/internal/timers"
	"kineshim/kineshim/snapshot"
)

const (
	// pollEvery is how soon the worker notices that its node is the primary.
	pollEvery = 200 * time.Millisecond
	// The pause after a failure doubles from firstRetry to lastRetry.
	firstRetry, lastRetry = time.Second, time.Minute
	// attempts is how often a database may fail before backups start without it. It also limits the
	// restores of one database, which are expensive, until the next start.
	attempts = 4
)

// Databases are the applications' databases; see package appdump.
type Databases interface {
	Inspect(ctx context.Context, name string) (id string, hasTables bool, err error)
	Restore(ctx context.Context, name string, dump io.Reader) error
}

// Worker restores a stage. It may be killed at any point, and never overwrites what a client or an
// operator has stored. Condition may be called from any goroutine.
type Worker struct {
	Node, Cluster, DataDir string
	Log                    *slog.Logger
	// Primary reports whether this node serves as the primary.
	Primary func() bool
	// Count describes the datastore. RestoreKeys bumps its revision, and fails unless it is empty.
	Count       func(context.Context) (keys, revision int64, err error)
	RestoreKeys func(ctx context.Context, snapshot io.Reader) error
	// Settings returns the configuration in effect, and Change sets cluster settings.
	Settings  func() config.Node
	Change    func(context.Context, settings.Change) error
	Databases Databases

	warnings atomic.Pointer[[]string]
	plan     plan
	// incomplete counts the passes that have left a database behind.
	incomplete int
	// failures has the errors of each database's restores.
	failures map[string][]error
}

// Condition says what the worker is doing or waiting for.
func (w *Worker) Condition() health.Condition {
	switch all := w.warnings.Load(); {
	case all == nil:
		return health.Unsure(health.RecoveryIncomplete, w.Node, "")
	case len(*all) == 0:
		return health.Pass(health.RecoveryIncomplete, w.Node)
	default:
		return health.Fail(health.RecoveryIncomplete, w.Node, "The recovery from the backup is incomplete.").
			Because(*all...).Do("follow the warning about the recovery")
	}
}

func (w *Worker) report(texts ...string) {
	all := make([]string, len(texts))
	for i, text := range texts {
		all[i] = "recovery from the backup: " + termsafe.Line(strings.Join(strings.Fields(text), " "))
	}
	w.warnings.Store(&all)
}

// Run returns when there is no stage anymore, or ctx is canceled.
func (w *Worker) Run(ctx context.Context) {
	var logged []string
	for retry := firstRetry; ; {
		pause := pollEvery
		switch done, problems := w.pass(ctx); {
		case done:
			w.report()
			return
		case ctx.Err() != nil:
			return
		case !w.Primary():
			w.report(fmt.Sprintf("waiting until %s is the primary. If the other server is, run: shimctl promote %[1]s", w.Node))
		default:
			if w.report(problems...); !slices.Equal(problems, logged) {
				w.Log.Warn("the recovery from the backup is incomplete; retrying", "problems", problems)
			}
			logged, pause, retry = problems, retry, min(2*retry, lastRetry)
		}
		if !timers.Sleep(ctx, pause) {
			return
		}
	}
}

// pass tries each step that is left.
func (w *Worker) pass(ctx context.Context) (done bool, problems []string) {
	s := stageIn(w.DataDir)
	failed := func(err error) bool {
		if err != nil {
			problems = append(problems, err.Error())
		}
		return err != nil
	}
	var err error
	switch w.plan, err = s.readPlan(); {
	// Another cluster's stage is from an interrupted init on a machine that has then joined this one.
	case errors.Is(err, fs.ErrNotExist) || err == nil && w.plan.Cluster != w.Cluster:
		return !failed(Discard(w.DataDir)), problems
	case failed(err) || !w.Primary() || failed(w.restoreKeys(ctx, s)):
		return false, problems
	}
	failed(w.applySettings(ctx, s, config.AlarmsSection))
	failed(w.applySettings(ctx, s, applicationsSection))
	left := w.restoreDatabases(ctx, s)
	for _, err := range left {
		failed(err)
	}
	if ctx.Err() != nil || !w.Primary() {
		return false, problems
	}
	// Backups come last, so that a cluster without the data doesn't become the newest backup.
	if len(left) > 0 {
		if w.incomplete++; w.incomplete < attempts {
			return false, problems
		}
	}
	if failed(w.applySettings(ctx, s, config.BackupSection)); len(problems) > 0 || failed(Discard(w.DataDir)) {
		return false, problems
	}
	w.Log.Info("the recovery from the backup is complete", "from", w.plan.From)
	return true, nil
}

func (w *Worker) restoreKeys(ctx context.Context, s stage) error {
	if !s.has(snapshotFile) {
		return nil
	}
	w.report(fmt.Sprintf("restoring %d keys; don't start k3s yet", w.plan.Keys))
	keys, revision, err := w.Count(ctx)
	if err != nil {
		return err
	}
	// A forced promotion makes the revision jump too, but adds no keys.
	jumped := revision >= w.plan.Revision+snapshot.FallbackJump ||
		revision > w.plan.Revision && revision >= snapshot.FirstClockRevision
	switch {
	case jumped && (keys > 0 || w.plan.Keys == 0):
	case keys > 0:
		return fmt.Errorf("stopped, because the datastore already has %d other keys. To replace them, stop k3s and run: "+
			"shimctl backup restore --from %s --recovery-key-file FILE. To give up the recovery, delete %s",
			keys, w.plan.From, s)
	default:
		if err := readFrom(s.path(snapshotFile), func(r io.Reader) error { return w.RestoreKeys(ctx, r) }); err != nil {
			return fmt.Errorf("can't restore the keys yet, so don't start k3s: %w", err)
		}
	}
	return s.finish(snapshotFile)
}

func readFrom(path string, read func(io.Reader) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return read(f)
}

func (w *Worker) applySettings(ctx context.Context, s stage, name string) error {
	file := name + sectionSuffix
	if !s.has(file) {
		return nil
	}
	w.report("restoring the settings for " + name)
	change, err := w.missingSettings(s.path(file))
	if err == nil && change.YAML != nil {
		err = w.Change(ctx, change)
	}
	if err != nil {
		return fmt.Errorf("can't restore the settings for %s: %w. Correct %s, which is retried every minute, or delete it",
			name, err, s.path(file))
	}
	return s.finish(file)
}

// missingSettings returns the sections in a file that the cluster doesn't have yet.
func (w *Worker) missingSettings(path string) (settings.Change, error) {
	change := settings.Change{Files: map[string][]byte{}}
	text, err := os.ReadFile(path)
	if err != nil {
		return change, err
	}
	sections, err := config.ParseSections(path, text)
	if err != nil {
		return change, err
	}
	have := config.SectionsOf(w.Settings()).Names
	// The old destination doesn't work with another key.
	if slices.Contains(have, config.BackupKeySection) {
		have = append(have, config.BackupSection)
	}
	for _, name := range sections.Names {
		if slices.Contains(have, name) {
			continue
		}
		err := sections.ReplacePaths(name, func(_, path string) (_ string, err error) {
			change.Files[path], err = os.ReadFile(path)
			return path, err
		})
		if err != nil {
			return change, err
		}
		change.YAML = append(change.YAML, sections.Text(name)...)
	}
	return change, nil
}

// restoreDatabases returns an error for each database that is left. It examines all of them first,
// because applications may start and create their tables while another database is being restored.
func (w *Worker) restoreDatabases(ctx context.Context, s stage) (left []error) {
	names, err := s.databases()
	if err != nil {
		return []error{err}
	}
	fail := func(name string, err error) {
		left = append(left, fmt.Errorf("the database %s is not restored: %w. To do it yourself: shimctl backup restore "+
			"--database %[1]s --history %[3]s. To do without it, delete %[4]s",
			name, err, w.plan.History, s.path(name+dumpSuffix)))
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		due, err := w.examine(ctx, s, name)
		if err != nil {
			fail(name, err)
		}
		return !due || err != nil
	})
	for _, name := range names {
		if err := w.restoreDatabase(ctx, s, name); err != nil {
			fail(name, err)
		}
	}
	return left
}

// examine reports whether a database is still to be restored.
func (w *Worker) examine(ctx context.Context, s stage, name string) (due bool, _ error) {
	id, hasTables, err := w.Databases.Inspect(ctx, name)
	if err != nil {
		return false, err
	}
	empty, err := os.ReadFile(s.path(name + emptySuffix))
	if errors.Is(err, fs.ErrNotExist) {
		empty = []byte(id)
		err = fsutil.WriteDurably(s.path(name+emptySuffix), empty, 0o600)
	}
	switch {
	case err != nil:
		return false, err
	case string(empty) != id: // before a crash, or by an operator
		return false, s.finish(name + dumpSuffix)
	case hasTables:
		return false, errors.New("it is already in use")
	}
	return true, nil
}

func (w *Worker) restoreDatabase(ctx context.Context, s stage, name string) error {
	if all := w.failures[name]; len(all) >= attempts {
		return all[len(all)-1]
	}
	w.report("restoring the database " + name)
	err := readFrom(s.path(name+dumpSuffix), func(r io.Reader) error { return w.Databases.Restore(ctx, name, r) })
	if err == nil {
		return s.finish(name + dumpSuffix)
	}
	if w.failures == nil {
		w.failures = map[string][]error{}
	}
	if w.Primary() {
		w.failures[name] = append(w.failures[name], err)
	}
	return err
}
