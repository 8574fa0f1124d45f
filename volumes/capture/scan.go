package capture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// A write sets the ctime first, and may then take up to longestWrite.
	longestWrite = time.Minute
	// coarsestTime is the resolution of file systems that store no nanoseconds.
	coarsestTime = 2 * time.Second
	// Files that changed within recently may change again before their upload. Each scan stages up
	// to precautionBytes of them, times the attempt's number, counting at least minFileBytes each.
	recently        = time.Hour
	precautionBytes = 64 << 20
	minFileBytes    = 32 << 10
	maxXattrBytes   = 64 << 10
)

// scan is one pass over the volume. It examines each inode again after reading it. If none has
// changed since start, the record shows the volume as it was then, whoever may write to it.
type scan struct {
	*run
	staging  *staging
	previous map[fileID]*file
	writers  writers
	frozen   bool
	budget   int64 // bytes left for precautionary copies
	buffer   [maxXattrBytes]byte

	start   time.Time
	root    *file
	files   map[fileID]*file
	logs    []*file // staged in part, until verifyLogs
	mounts  []string
	changed string          // the first path that changed during the scan
	matched map[string]bool // the patterns that have excluded a path
	// unrepeated is the time spent on copies that a following pause doesn't have to read again.
	unrepeated time.Duration
}

// fileCost is how long it took to stage a file.
type fileCost struct {
	path string
	took time.Duration
}

var errDeleted = errors.New("the volume's directory was deleted")

// next scans the volume again, and reuses what is still valid.
func (s *scan) next(ctx context.Context, start time.Time, writers writers, frozen bool) (n *scan, err error) {
	n = &scan{
		run: s.run, staging: s.staging, previous: s.files, frozen: frozen,
		start: start, writers: writers, matched: map[string]bool{},
		budget: precautionBytes * int64(s.attempts), files: make(map[fileID]*file, len(s.files)),
	}
	if !frozen {
		n.slowest = fileCost{}
	}

	if n.root, err = n.visit(ctx, handle(s.Dir.Fd()), ".", "."); err != nil {
		return nil, err
	}
	if n.root == nil || n.root.stat.Nlink == 0 {
		return nil, errDeleted
	}
	n.previous = nil
	n.staging.keepOnly(n.files)
	return n, nil
}

// nextTick returns a time that separates the ctimes of earlier and later writes. The kernel takes
// them from a clock that lags by some milliseconds.
func nextTick(ctx context.Context) (time.Time, error) {
	start := time.Now().UnixNano()
	for ctx.Err() == nil {
		var coarse unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &coarse); err != nil || coarse.Nano() > start {
			return time.Unix(0, start), err
		}
		time.Sleep(time.Millisecond)
		start = min(start, time.Now().UnixNano()) // the clock may be set back
	}
	return time.Time{}, ctx.Err()
}

// visit records a directory's entry and all below it. It returns nil for one that is left out.
func (s *scan) visit(ctx context.Context, parent handle, dir, name string) (*file, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if f := s.unchanged(parent, name); f != nil {
		if path.Dir(f.path) != dir || path.Base(f.path) != name {
			f.path = path.Join(dir, name)
		}
		s.files[idOf(&f.stat)] = f
		return f, nil
	}
	f := &file{path: path.Join(dir, name)}
	var names []string
	h, err := parent.pin(name)
	if err == nil {
		defer h.close()
		err = unix.Fstat(int(h), &f.stat)
	}
	if link := s.files[idOf(&f.stat)]; link != nil {
		if link.is(unix.S_IFDIR) || !link.matches(&f.stat) {
			s.noteChange(f) // moved, or its inode number was reused
		}
		if link.is(unix.S_IFDIR) || f.is(unix.S_IFDIR) || f.stat.Nlink < 2 {
			return nil, nil
		}
		return link, nil
	}
	if err == nil {
		names, err = s.read(ctx, h, f)
	}
	switch {
	case errors.Is(err, unix.EXDEV):
		s.mounts = append(s.mounts, f.path)
		return nil, nil
	case errors.Is(err, errChanged):
		s.noteChange(f)
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read %q: %w", f.path, err)
	}
	s.files[idOf(&f.stat)] = f
	for _, name := range names {
		if s.excludes(f.path, name) {
			continue
		}
		child, err := s.visit(ctx, h, f.path, name)
		if err != nil {
			return nil, err
		}
		if child != nil {
			f.entries = append(f.entries, entry{name, child})
		}
	}
	if h.verify(f) != nil || s.changedWithin(f, 0) {
		f.settled = false
		s.noteChange(f)
	}
	return f, nil
}

// excludes reports whether a directory's entry is left out, and notes the patterns that match it.
func (s *scan) excludes(dir, name string) (excluded bool) {
	for _, pattern := range s.Exclude {
		if matches, _ := path.Match(pattern, path.Join(dir, name)); matches { // a bad pattern matches nothing
			s.matched[pattern] = true
			excluded = true
		}
	}
	return excluded
}

// unchanged returns the previous scan's record if it is still valid, with one system call.
func (s *scan) unchanged(parent handle, name string) *file {
	var stat unix.Stat_t
	if s.previous == nil || unix.Fstatat(int(parent), name, &stat, unix.AT_SYMLINK_NOFOLLOW) != nil {
		return nil
	}
	f := s.previous[idOf(&stat)]
	if f == nil || !f.settled || !f.matches(&stat) || f.is(unix.S_IFDIR) || s.writers[stat.Ino]&mapped != 0 {
		return nil
	}
	return f
}

func (s *scan) noteChange(f *file) { s.changed = cmp.Or(s.changed, f.path) }

// changedWithin reports a change during the scan or the period before it. A ctime in the future is
// from before the clock was set back.
func (s *scan) changedWithin(f *file, period time.Duration) bool {
	return f.ctime().After(s.start.Add(-period)) && f.ctime().Before(time.Now().Add(coarsestTime))
}

// read completes the record, and returns a directory's names.
func (s *scan) read(ctx context.Context, h handle, f *file) (names []string, err error) {
	if len(f.path) >= unix.PathMax {
		return nil, unix.ENAMETOOLONG
	}
	if f.xattrs, err = h.xattrs(s.buffer[:]); err != nil {
		return nil, err
	}
	var margin time.Duration
	if s.writers[f.stat.Ino] != 0 {
		margin = longestWrite
	} else if f.stat.Ctim.Nsec == 0 {
		margin = coarsestTime
	}
	f.settled = s.writers[f.stat.Ino]&mapped == 0 && !s.changedWithin(f, margin)
	if f.is(unix.S_IFREG) {
		return nil, s.stage(ctx, h, f)
	}
	if f.stat.Ctim.Nsec == 0 && !f.settled && !s.frozen {
		s.noteChange(f)
	}
	switch {
	case f.is(unix.S_IFLNK):
		n, err := unix.Readlinkat(int(h), "", s.buffer[:])
		f.target = string(s.buffer[:max(n, 0)])
		return nil, err
	case f.is(unix.S_IFDIR):
		dir, err := h.open()
		if err == nil {
			defer dir.Close()
			names, err = dir.Readdirnames(0)
		}
		slices.Sort(names)
		return slices.Compact(names), unlessGone(err)
	}
	return nil, nil
}

// stage copies a file that is changing, and if there is space, one that is likely to.
func (s *scan) stage(ctx context.Context, h handle, f *file) error {
	id := idOf(&f.stat)
	previous := s.previous[id]
	staged := s.staging.copies[id] != nil

	// Such a file would lose its kept copy whenever a backup falls into a quiet minute.
	wasBusy := f.stat.Size > precautionBytes && s.changedWithin(f, recently) && s.canAdopt(id)
	if f.settled && !staged && !wasBusy && !s.missed[f.path] {
		cost := max(f.stat.Size, minFileBytes)
		likely := s.writers[id.inode] != 0 || s.changedWithin(f, recently)
		if !likely || cost > s.budget {
			return nil
		}
		s.budget -= cost
	}

	var from int64
	isLog := staged && s.isLargeLog(f, previous)
	if s.frozen && isLog {
		from = previous.stat.Size
		f.settled = false
		s.logs = append(s.logs, f)
	}

	began := time.Now()
	differed, err := s.updateCopy(ctx, h, f, from)
	took := time.Since(began)
	if !s.frozen && (isLog || (f.settled && h.verify(f) == nil)) {
		s.unrepeated += took
	} else if took > s.slowest.took {
		s.slowest = fileCost{f.path, took}
	}

	if errors.Is(err, ErrNoSpace) && f.settled {
		s.staging.drop(id)
		return nil
	}
	if differed && !f.settled && !s.frozen {
		s.noteChange(f)
	}
	return err
}

// updateCopy is staging.update, but starts from the kept copy if there is one.
func (s *scan) updateCopy(ctx context.Context, h handle, f *file, from int64) (differed bool, err error) {
	id := idOf(&f.stat)
	if s.staging.copies[id] == nil && s.canAdopt(id) && s.adopt(ctx, h, f) {
		return true, nil // as for a new copy: one reading doesn't show that the file is at rest
	}

	differed, err = s.staging.update(ctx, h, f, from, (*os.File).WriteAt)
	if errors.Is(err, ErrNoSpace) {
		s.lackedSpace = true
	}
	return differed, err
}
