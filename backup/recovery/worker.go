package recovery

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"kineshim/backup/catalog"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/timers"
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
	// restores of one database, which are expensive, until kineshim is restarted.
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
	// Count returns the datastore's number of keys and its revision.
	Count func(context.Context) (keys, revision int64, err error)
	// RestoreKeys loads a snapshot and bumps the revision. It fails unless the datastore is empty.
	RestoreKeys func(ctx context.Context, snapshot io.Reader) error
	// Settings returns the configuration in effect, and Change sets cluster settings.
	Settings  func() config.Node
	Change    func(context.Context, settings.Change) error
	Databases Databases
	// History returns the new cluster's history, and false while its data isn't loaded.
	History func() (catalog.History, bool)

	// condition is nil until the worker has something to say.
	condition atomic.Pointer[health.Condition]
	plan      plan
	// incompletePasses counts the passes in which a database or the origin has failed.
	incompletePasses int
	// failures has the errors of each database's restores.
	failures map[string][]error
	// held lists the databases that have been kept out of the backup since the start.
	held []string
}

// Condition says what the worker is doing or waiting for.
func (w *Worker) Condition() health.Condition {
	if c := w.condition.Load(); c != nil {
		return *c
	}
	return health.Unsure(healthcode.RecoveryIncomplete, w.Node, nil)
}

func (w *Worker) report(state observed.UnfinishedRecovery) {
	w.condition.Store(new(health.Fail(healthcode.RecoveryIncomplete, w.Node, state)))
}

// reportProblems passes the condition if there are none.
func (w *Worker) reportProblems(texts []string) {
	if len(texts) == 0 {
		w.condition.Store(new(health.Pass(healthcode.RecoveryIncomplete, w.Node)))
		return
	}

	var lines []string
	for _, text := range texts {
		lines = append(lines, termsafe.Line(strings.Join(strings.Fields(text), " ")))
	}
	w.report(observed.UnfinishedRecovery{Errors: lines})
}

// Run repeats the remaining steps until the stage is gone, or ctx is canceled.
func (w *Worker) Run(ctx context.Context) {
	var logged []string
	retryAfter := firstRetry

	for {
		done, problems := w.pass(ctx)
		if done {
			w.reportProblems(nil)
			return
		}
		if ctx.Err() != nil {
			return
		}

		pause := pollEvery
		if w.Primary() {
			w.reportProblems(problems)
			if !slices.Equal(problems, logged) {
				w.Log.Warn("the recovery from the backup is incomplete; retrying", "problems", problems)
				logged = problems
			}
			pause = retryAfter
			retryAfter = min(2*retryAfter, lastRetry)
		} else {
			w.report(observed.UnfinishedRecovery{AwaitsPromotion: true})
		}

		if !timers.Sleep(ctx, pause) {
			return
		}
	}
}

// pass tries each remaining step once, and deletes the stage if none is left.
func (w *Worker) pass(ctx context.Context) (done bool, problems []string) {
	s := stageIn(w.DataDir)
	var err error
	w.plan, err = s.readPlan()

	// Another cluster's stage is from an interrupted init on a machine that has then joined this one.
	isForeign := err == nil && w.plan.Cluster != w.Cluster
	if isForeign || errors.Is(err, fs.ErrNotExist) {
		err := Discard(w.DataDir)
		return err == nil, messages(err)
	}
	if err != nil || !w.Primary() {
		return false, messages(err)
	}

	if complete, problems := w.restoreStage(ctx, s); !complete {
		return false, problems
	}
	if err := Discard(w.DataDir); err != nil {
		return false, messages(err)
	}
	w.Log.Info("the recovery from the backup is complete", "from", w.plan.From)
	return true, nil
}

// restoreStage runs the steps in their order. Only a failure of the keys blocks all later ones.
func (w *Worker) restoreStage(ctx context.Context, s stage) (complete bool, problems []string) {
	if err := w.restoreKeys(ctx, s); err != nil {
		return false, messages(err)
	}

	alarmsErr := w.restoreSettings(ctx, s, config.AlarmsSection)
	applicationsErr := w.restoreSettings(ctx, s, applicationsSection)
	databaseErrs := w.restoreDatabases(ctx, s)
	originErr := w.storeOrigin(ctx, s)

	missingData := messages(append(databaseErrs, originErr)...)
	problems = append(messages(alarmsErr, applicationsErr), missingData...)
	if ctx.Err() != nil || !w.Primary() {
		return false, problems
	}

	// Backups come last, so that a cluster without the data doesn't become the newest backup. They
	// wait only for some attempts, or one broken database would leave everything else unprotected.
	if len(missingData) > 0 {
		w.incompletePasses++
		if w.incompletePasses < attempts {
			return false, problems
		}
	}
	backupErr := w.restoreSettings(ctx, s, config.BackupSection)

	problems = slices.Concat(problems, messages(backupErr), s.skipped())
	return len(problems) == 0, problems
}

// messages returns the texts of the errors that aren't nil.
func messages(errs ...error) (texts []string) {
	for _, err := range errs {
		if err != nil {
			texts = append(texts, err.Error())
		}
	}
	return texts
}
