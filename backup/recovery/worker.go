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

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/internal/health"
	"kineshim/internal/timers"
	"kineshim/kineshim/snapshot"
	pb "kineshim/proto"
)

const (
	// pollEvery is how soon the worker notices that its node is the primary.
	pollEvery = 200 * time.Millisecond
	// loadTimeout is how long the engine may load the restored keys before that is reported.
	loadTimeout = 30 * time.Second
	// The pause after a failure doubles from firstRetry to lastRetry.
	firstRetry, lastRetry = time.Second, time.Minute
	// attempts is how often a database may fail before backups start without it. It also limits the
	// restores of one database, which are expensive, until the next start.
	attempts = 4
)

// Databases are the applications' databases; see package appdump.
type Databases interface {
	Inspect(ctx context.Context, name string) (id string, hasContent bool, err error)
	CheckPackages(ctx context.Context, name string) error
	HoldBackups(ctx context.Context, name string, hold bool) error
	Restore(ctx context.Context, r *pb.RestoreDatabaseRequest, dump io.Reader) (*pb.RestoreDatabaseResponse, error)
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
	// History returns the cluster's own; false while the data isn't loaded.
	History func() (catalog.History, bool)

	warnings atomic.Pointer[[]string]
	plan     plan
	// incomplete counts the passes that have left a database behind.
	incomplete int
	// failures has the errors of each database's restores.
	failures map[string][]error
	// held lists the databases that have been kept out of the backup since the start.
	held []string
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
	if err := w.storeOrigin(ctx, s); err != nil {
		left = append(left, err)
	}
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
	failed(w.applySettings(ctx, s, config.BackupSection))
	if problems = append(problems, s.skipped()...); len(problems) > 0 || failed(Discard(w.DataDir)) {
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
	change := settings.Change{Files: map[string][]byte{}, Restored: true}
	text, err := os.ReadFile(path)
	if err != nil || len(text) == 0 {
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

// storeOrigin records in the destination which backup this cluster continues.
func (w *Worker) storeOrigin(ctx context.Context, s stage) error {
	file := originStep + sectionSuffix
	if !s.has(file) {
		return nil
	}
	history, err := w.awaitHistory(ctx)
	if err != nil {
		return err
	}
	if err := w.putOrigin(ctx, history, s.path(file)); err != nil {
		return fmt.Errorf("can't record in %s which backup this cluster continues: %w. If that place is gone, delete %s",
			w.plan.From, err, s.path(file))
	}
	return s.finish(file)
}

// awaitHistory returns the cluster's history, which is unknown while the engine loads restored keys.
func (w *Worker) awaitHistory(ctx context.Context) (catalog.History, error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	for {
		if history, loaded := w.History(); loaded {
			return history, nil
		}
		if !timers.Sleep(ctx, pollEvery) {
			return "", errors.New("the restored keys aren't loaded yet")
		}
	}
}

func (w *Worker) putOrigin(ctx context.Context, history catalog.History, path string) error {
	e := w.plan.Origin
	e.History = history
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	sections, err := config.ParseSections(path, text)
	if err != nil {
		return err
	}
	cfg := sections.Override(config.Node{})
	a, err := archive.FromConfig(ctx, cfg.Backup, cfg.BackupKeyFile, w.DataDir)
	if err != nil {
		return err
	}
	defer a.Store.Close()
	_, err = a.Put(ctx, e, "", func(io.Writer) error { return nil })
	return err
}
