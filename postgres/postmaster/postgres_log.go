package postmaster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/statedir"
)

const (
	// maxLogBytes is the size at which PostgreSQL's log becomes postgres.log.1. Two such files fit
	// on any SD card.
	maxLogBytes = 16 << 20
	// rotateInterval is how often a running server's log is checked. A standby without a primary
	// writes 100 MB a day.
	rotateInterval = time.Minute
	// tailBytes is how much of the log is searched for an error message.
	tailBytes = 64 << 10
)

// LogFile is the name of PostgreSQL's log in the state directory.
const LogFile = "postgres.log"

func (s *Supervisor) LogPath() string { return filepath.Join(s.cfg.StateDir, LogFile) }

// openLog opens PostgreSQL's log for appending.
func (s *Supervisor) openLog() (*os.File, error) {
	if err := s.rotateLog(); err != nil { // no reason not to start
		s.log.Warn("can't rotate postgresql's log", "error", err)
	}
	const flags = os.O_CREATE | os.O_WRONLY | os.O_APPEND
	f, err := fsutil.OpenFile(s.LogPath(), flags, 0o600)
	if errors.Is(err, syscall.EIO) && fsutil.Remove(s.LogPath()) == nil { // a clone wouldn't replace it
		f, err = fsutil.OpenFile(s.LogPath(), flags, 0o600)
	}
	if err != nil {
		return nil, err
	}
	if err := errors.Join(f.Chown(s.dir.User.UID, s.dir.User.GID), f.Chmod(0o600)); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// rotateLog copies a log that has grown too long to postgres.log.1 and truncates it, because
// PostgreSQL keeps the file open and appends. A line written during the copy may be lost. On a full
// disk the whole log is dropped, so that it doesn't use the remaining space.
func (s *Supervisor) rotateLog() error {
	path := s.LogPath()
	fi, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || fi.Size() <= maxLogBytes {
		return err
	}
	if c := s.Last(); c != nil {
		c.logRotated.Store(true)
	}
	copyErr := statedir.CopyFile(path+".1", path)
	if copyErr != nil {
		copyErr = errors.Join(copyErr, fsutil.Remove(path+".1"))
	}
	f, err := fsutil.OpenFile(path, os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return errors.Join(copyErr, err)
	}
	return errors.Join(copyErr, f.Close())
}

// LimitLog rotates the log while the postmaster runs.
func (s *Supervisor) LimitLog(ctx context.Context) {
	t := time.NewTicker(rotateInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			if err := s.rotateLog(); err != nil {
				s.log.Warn("can't rotate postgresql's log", "error", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

// LogTail returns what PostgreSQL has logged about a failure since offset, or else its last lines,
// for an error message.
func (s *Supervisor) LogTail(offset int64) string { return failureIn(s.LogSince(offset)) }

// hasLogged reports whether the postmaster has logged the text, however much has followed. It fails
// if part of its output is no longer in the log.
func (s *Supervisor) hasLogged(c *Child, text string) (bool, error) {
	f, err := os.Open(s.LogPath())
	if err != nil {
		return false, err
	}
	defer f.Close()
	if _, err := f.Seek(c.LogFrom, io.SeekStart); err != nil {
		return false, err
	}
	b, err := io.ReadAll(f)
	if err != nil {
		return false, err
	}
	if c.logRotated.Load() {
		return false, errors.New("the log has been rotated")
	}
	return bytes.Contains(b, []byte(text)), nil
}

// LogSince returns the end of what PostgreSQL has logged since offset.
func (s *Supervisor) LogSince(offset int64) string {
	f, err := os.Open(s.LogPath())
	if err != nil {
		return ""
	}
	defer f.Close()
	if end, err := f.Seek(0, io.SeekEnd); err == nil && end-offset > tailBytes {
		offset = end - tailBytes
	}
	b, err := io.ReadAll(io.NewSectionReader(f, offset, tailBytes))
	if err != nil {
		return ""
	}
	return string(b)
}

var (
	// fatal matches a message that terminates a process, and belongs a continuation of the previous
	// message.
	fatal   = regexp.MustCompile(`\b(FATAL|PANIC):  `)
	belongs = regexp.MustCompile(`\b(DETAIL|HINT|CONTEXT):  `)
	// refusal matches the rejection of a connection during startup or shutdown. kineshim's retries
	// cause many of them.
	refusal = regexp.MustCompile(`FATAL:  (the database system is |terminating connection )`)
)

// failureIn returns the last fatal messages in a log, each with its details; or, without any, the
// last lines. After the message that matters, the others only report the shutdown.
func failureIn(log string) string {
	all, failure := &pgexec.Lines{}, &pgexec.Lines{}
	keep := false
	for line := range strings.Lines(log) {
		if !strings.HasPrefix(line, "\t") { // a continuation is usually part of a statement
			all.Add(line)
		}
		if !belongs.MatchString(line) {
			keep = fatal.MatchString(line) && !refusal.MatchString(line)
		}
		if keep {
			failure.Add(line)
		}
	}
	if tail := failure.Tail(); tail != "" {
		return tail
	}
	return all.Tail()
}
