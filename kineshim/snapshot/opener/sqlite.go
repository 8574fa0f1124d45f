package opener

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/kinedb"
	"kineshim/kineshim/snapshot/sqlitewal"
)

const copyAgain = "Stop k3s, and import its own directory, or copy state.db and state.db-wal again"

// companionMark is what distinguishes the name of a WAL or its index from the database's.
var companionMark = regexp.MustCompile(`[-._](wal|shm)`)

// isCompanion reports whether a file may be a WAL or its index. etcd's WAL files match too.
func isCompanion(name string) bool {
	return name != "" && companionMark.MatchString(filepath.Base(name)) && !strings.Contains(name, "/pg_wal/")
}

// pairs reports whether name is db with the mark ("wal" or "shm") inserted anywhere, as when both
// files were given the same suffix: state.db.bak and state.db-wal.bak.
func pairs(db, name, mark string) bool {
	return slices.ContainsFunc(companionMark.FindAllStringIndex(name, -1), func(at []int) bool {
		return name[at[0]+1:at[1]] == mark && name[:at[0]]+name[at[1]:] == db
	})
}

// OpenSQLite opens a source of the kind SQLite, with its WAL.
func (s *Source) OpenSQLite(ctx context.Context) (*snapshot.Content, io.Closer, error) {
	s.checkStillUsed()
	if s.path != "" && !s.unpacked && needsLocks(s.path) {
		return kinedb.OpenSQLite(ctx, s.path)
	}
	var read fileStates
	image, err := s.applyWAL(ctx, &read)
	if err != nil {
		return nil, nil, err
	}
	c, closer, err := kinedb.OpenSQLiteImage(ctx, s.Name, image)
	if err != nil {
		return nil, nil, errors.Join(err, read.unchanged())
	}
	return c, closerFunc(func() error { return errors.Join(closer.Close(), read.unchanged()) }), nil
}

type closerFunc func() error

func (f closerFunc) Close() error { return f() }

// needsLocks reports whether SQLite itself must open the files: another process has them open, and
// so holds a lock on the -shm file, or there is a rollback journal. Otherwise SQLite must not open
// them, because it would create or rewrite the -shm file.
func needsLocks(path string) bool {
	if _, err := os.Lstat(path + "-journal"); err == nil {
		return true
	}
	shm, err := os.OpenFile(path+"-shm", os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	defer shm.Close() // only read
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(shm.Fd(), unix.F_OFD_GETLK, &lock) != nil || lock.Type != unix.F_UNLCK
}

// applyWAL returns the database with the transactions in its WAL, and warns of any that are missing.
func (s *Source) applyWAL(ctx context.Context, read *fileStates) (*io.SectionReader, error) {
	db, err := read.add(s.File)
	if err != nil {
		return nil, err
	}
	var beside []string
	if s.path != "" {
		beside, err = s.namesIn(filepath.Dir(s.path))
		if err != nil { // a directory may allow access without a listing
			beside = []string{filepath.Base(s.path) + "-wal", filepath.Base(s.path) + "-shm"}
		}
	}
	name, wal, err := s.paired(ctx, beside, "wal", read)
	if err != nil {
		return nil, err
	}
	_, shm, err := s.paired(ctx, beside, "shm", read)
	if err != nil {
		return nil, err
	}
	if wal == nil || wal.Size() == 0 {
		s.warnOfMissingWAL(db, shm, name, beside)
		return db, nil
	}
	log, err := sqlitewal.Read(ctx, db, wal, shm)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if log.Defect != "" {
		s.noteBrokenWAL("%s %s. The newest changes may be missing. %s", name, log.Defect, copyAgain)
	}
	if why := kinedb.WALMismatch(ctx, db, log.Database()); why != "" && ctx.Err() == nil {
		s.noteBrokenWAL("%s doesn't match the database and was ignored: %s. The newest changes may be missing. %s",
			name, why, copyAgain)
		return db, nil
	}
	if n := kinedb.RevisionsInNeither(ctx, db, log.Database()); n > 0 {
		s.noteBrokenWAL("%s doesn't match the database, which is older: %d revisions can't be found in either file. %s",
			name, n, copyAgain)
	}
	if name != filepath.Base(s.path)+"-wal" {
		s.Name = strings.TrimSuffix(s.Name, " with "+name) + " with " + name
	}
	return log.Database(), nil
}

// paired returns the database's WAL or index; nil if there is none. It skips an empty one, which
// opening a renamed database with sqlite3 may leave.
func (s *Source) paired(ctx context.Context, beside []string, mark string, read *fileStates) (
	name string, content *io.SectionReader, err error) {
	db := filepath.Base(s.path)
	for _, candidate := range beside {
		if !pairs(db, candidate, mark) {
			continue
		}
		f, err := s.companion(ctx, filepath.Join(filepath.Dir(s.path), candidate))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return "", nil, err
		}
		c, err := read.add(f)
		switch {
		case err != nil:
			return "", nil, err
		case content == nil || content.Size() == 0:
			name, content = candidate, c
		case c.Size() > 0 && mark == "wal":
			return "", nil, fmt.Errorf("both %s and %s may be its WAL: move the wrong one away", name, candidate)
		}
	}
	return name, content, nil
}

// noteBrokenWAL warns of evidence that changes are missing.
func (s *Source) noteBrokenWAL(format string, args ...any) {
	s.warn(format, args...)
	s.BrokenWAL = true
}

// warnOfMissingWAL warns as precisely as possible. SQLite deletes the WAL after a clean shutdown,
// so a database without one may be complete, and nothing in it shows whether it is. empty is the
// name of an empty WAL.
func (s *Source) warnOfMissingWAL(db, shm *io.SectionReader, empty string, beside []string) {
	if !sqlitewal.UsesLog(db) {
		return
	}
	cause := "the database is in WAL mode, but came without its -wal file"
	if empty != "" {
		cause = empty + " is empty"
	}
	if n := sqlitewal.FramesOnlyInLog(shm); n > 0 {
		s.noteBrokenWAL("%s, and the -shm file lists %d frames that were only in the WAL. "+
			"The newest changes are probably missing. %s", cause, n, copyAgain)
		return
	}
	if s.Original {
		return
	}
	s.warn("%s. That is normal after a clean shutdown or sqlite3's .backup. Otherwise the newest changes are missing: "+
		"check the newest time in the data. If it is too old: %s", cause, strings.ToLower(copyAgain[:1])+copyAgain[1:])
	orphans := slices.DeleteFunc(slices.Clone(beside), func(name string) bool {
		return !strings.Contains(name, "-wal") || name == filepath.Base(s.path) ||
			slices.Contains(beside, strings.Replace(name, "-wal", "", 1))
	})
	if len(orphans) > 0 {
		s.noteBrokenWAL("not read, because the name doesn't match: %s. If that is this database's WAL, rename it to %s-wal",
			listOf(orphans), filepath.Base(s.path))
	}
}

// fileStates are files that are read without locks, as they were before that.
type fileStates []fileState

type fileState struct {
	file   *os.File
	before fs.FileInfo
}

// add records a file's state, and returns its content.
func (states *fileStates) add(f *os.File) (*io.SectionReader, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	*states = append(*states, fileState{f, info})
	return io.NewSectionReader(f, 0, info.Size()), nil
}

func (states *fileStates) unchanged() error {
	for _, s := range *states {
		now, err := s.file.Stat()
		if err != nil {
			return err
		}
		if now.Size() != s.before.Size() || !now.ModTime().Equal(s.before.ModTime()) {
			return fmt.Errorf("%s changed while it was being read: try again", s.file.Name())
		}
	}
	return nil
}
