package scrub

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"kineshim/internal/damage"
	"kineshim/postgres/timelines"
)

// filesOf lists a database's files in all tablespaces, relative to the data directory.
func (r *run) filesOf(db database) (files []string, err error) {
	data := os.DirFS(r.cfg.DataDir)
	dirs, _ := fs.Glob(data, fmt.Sprintf("pg_tblspc/*/PG_%d_*/%s", r.server.Major, db.OID)) // the pattern is valid
	dirs = append(dirs, "base/"+db.OID)
	if db.hasShared() {
		dirs = append(dirs, "global")
	}

	for _, dir := range dirs {
		entries, err := fs.ReadDir(data, dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			if e.Type().IsRegular() {
				files = append(files, path.Join(dir, e.Name()))
			}
		}
	}

	slices.Sort(files)
	return files, nil
}

// sizeOf estimates a database's size, for the progress report.
func (r *run) sizeOf(db database) (bytes uint64) {
	files, _ := r.filesOf(db) // checkDatabase reports it
	for _, file := range files {
		if info, err := os.Stat(filepath.Join(r.cfg.DataDir, file)); err == nil {
			bytes += uint64(info.Size())
		}
	}
	return bytes
}

// sharedPart returns the finding that a check of a file outside the databases would make.
func sharedPart(file, evidence string) damage.Finding {
	return damage.Finding{Scope: damage.Files, What: "file " + file, File: file, Evidence: evidence}
}

// checkSharedFiles reads what belongs to no database, except the WAL.
func (r *run) checkSharedFiles(ctx context.Context) {
	r.withdraw(func(f damage.Finding) bool { return f.Evidence == byRead && r.files.Empty(f.File) })

	_ = fs.WalkDir(os.DirFS(r.cfg.DataDir), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			// PostgreSQL has removed it meanwhile.
		case err != nil:
			r.unverified(damage.Files, err)
		case d.IsDir() && slices.Contains([]string{"base", "global", "pg_tblspc", "pg_wal"}, name):
			return fs.SkipDir
		case d.Type().IsRegular():
			r.checkReadable(ctx, sharedPart(name, byRead))
		}
		return ctx.Err() // perform reports it
	})

	r.checkHistories(ctx)
}

// checkHistories checks the history of the current timeline, and those with a known finding.
func (r *run) checkHistories(ctx context.Context) {
	if r.covers != damage.KnownFindings {
		r.checkHistory(ctx, r.server.Timeline, !r.server.Standby)
	}

	for _, f := range r.known {
		number, ok := strings.CutPrefix(f.Evidence, byHistory)
		if timeline, err := strconv.ParseUint(number, 10, 32); ok && err == nil {
			r.checkHistory(ctx, uint32(timeline), true)
		}
	}
}

// checkReadable finds I/O errors in a file without checksums.
func (r *run) checkReadable(ctx context.Context, part damage.Finding) {
	if !r.wants(part.File) {
		return
	}

	err := damage.Confirm(ctx, part.Scope, func() error {
		return r.files.ReadFile(part.File, func([]byte) error { return nil })
	})
	if !errors.Is(err, fs.ErrNotExist) {
		r.note(part, err)
	}
}

// checkHistory reads a timeline's history file, which the next start and the other node need.
func (r *run) checkHistory(ctx context.Context, timeline uint32, required bool) {
	part := sharedPart(fmt.Sprintf("pg_wal/%08X.history", timeline), fmt.Sprint(byHistory, timeline))
	r.note(part, damage.Confirm(ctx, damage.Files, func() error {
		spans, err := r.history.History(timeline)
		missing := err == nil && timeline > 1 && len(spans) == 1
		switch {
		case errors.Is(err, timelines.ErrBadHistory):
			return damage.Mismatch("%v", err)
		case missing && required:
			return damage.Mismatch("the history of timeline %d is missing", timeline)
		}
		return err
	}))
}
