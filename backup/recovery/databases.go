package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"kineshim/internal/cli/termsafe"
	"kineshim/internal/fsutil"
	"kineshim/internal/health/observed"
	pb "kineshim/proto"
)

// restoreDatabases returns an error for each database that is left. It examines all of them first,
// because applications may start and create their tables while another database is being restored.
func (w *Worker) restoreDatabases(ctx context.Context, s stage) (left []error) {
	names, err := s.databases(dumpSuffix)
	if err != nil {
		return []error{err}
	}
	fail := func(name string, err error) {
		left = append(left, fmt.Errorf("the database %s is not restored, and is not backed up: %w. To do it yourself: "+
			"shimctl backup restore --database %[1]s --history %[3]s --no-undo. To do without it, delete %[4]s",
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
	if err := w.releaseDatabases(ctx, s); err != nil {
		left = append(left, err)
	}
	return left
}

// examine reports whether a database is still to be restored. Until it is, it stays out of the backup,
// where it would take the place of its good dump.
func (w *Worker) examine(ctx context.Context, s stage, name string) (due bool, _ error) {
	id, hasContent, err := w.Databases.Inspect(ctx, name)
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
	}
	if !slices.Contains(w.held, name) { // only once, because the database's owner may release it
		if err := w.Databases.HoldBackups(ctx, name, true); err != nil {
			return false, err
		}
		w.held = append(w.held, name)
	}
	if hasContent {
		return false, errors.New("it is already in use")
	}
	return true, w.Databases.CheckPackages(ctx, name) // waiting for a package uses up no attempts
}

// releaseDatabases lets those be backed up whose dumps are gone, because they are restored or the
// operator does without them.
func (w *Worker) releaseDatabases(ctx context.Context, s stage) error {
	names, err := s.databases(emptySuffix)
	for _, name := range names {
		if err == nil && !s.has(name+dumpSuffix) {
			if err = w.Databases.HoldBackups(ctx, name, false); err == nil {
				err = s.finish(name + emptySuffix)
			}
		}
	}
	return err
}

func (w *Worker) restoreDatabase(ctx context.Context, s stage, name string) error {
	if all := w.failures[name]; len(all) >= attempts {
		return all[len(all)-1]
	}
	w.report(observed.UnfinishedRecovery{Database: termsafe.Line(name)})
	settings, err := os.ReadFile(s.path(name + settingsSuffix))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	err = readFrom(s.path(name+dumpSuffix), func(dump io.Reader) error {
		r, err := w.Databases.Restore(ctx, &pb.RestoreDatabaseRequest{Name: name, Settings: settings}, dump)
		if err != nil || len(r.GetSkipped()) == 0 {
			return err
		}
		w.Log.Warn("restored a database without some objects", "database", name, "skipped", r.GetSkipped())
		return fsutil.WriteDurably(s.path(name+skippedSuffix), []byte(strings.Join(r.GetSkipped(), ";\n")), 0o600)
	})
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

// skipped describes the databases that were restored in part.
func (s stage) skipped() (problems []string) {
	names, _ := s.databases(skippedSuffix) // restoreDatabases has reported that
	for _, name := range names {
		text, _ := os.ReadFile(s.path(name + skippedSuffix)) // the rest of the message is still true
		problems = append(problems, fmt.Sprintf("the database %s has all its rows, but lacks: %s. "+
			"Create them yourself, and then delete %s", name, text, s.path(name+skippedSuffix)))
	}
	return problems
}
