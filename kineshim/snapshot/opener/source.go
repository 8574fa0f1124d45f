// Package opener finds the datastore in what an operator names: a file, a compressed file, an
// archive, a pipe, or the data directory of k3s or etcd. import, snapshot status and snapshot
// restore all use it. It never writes to a source, and it connects to nothing.
package opener

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"kineshim/k3s/k3sconfig"
	"kineshim/kineshim/snapshot/unpack"
)

// Options configure Open.
type Options struct {
	// Stdin is read if the name is "-".
	Stdin io.Reader
	// TempDir receives unlinked copies of what is packed or comes from a pipe.
	TempDir string
	// Progress receives the number of bytes copied there. It may be nil.
	Progress func(bytes int64)
	// SnapshotsOnly prefers a snapshot to a SQLite database, and ignores k3s's configuration.
	SnapshotsOnly bool
}

// Source is a datastore that was found. The caller closes it.
type Source struct {
	// Name is for display. It says which file of a directory or an archive was chosen.
	Name string
	Kind Kind
	// File is the unpacked content, unless Kind is Server.
	File *os.File
	// PackedBytes is the size of the compressed file or archive that was named; 0 if there is none.
	PackedBytes int64
	// Server is set if Kind is Server. Its paths are valid on this machine.
	Server k3sconfig.Config
	// Warnings say what may be missing, and why. OpenSQLite and AddEtcdWAL add to them.
	Warnings []string
	// UnreadKeys, set by AddEtcdWAL, has the first key of each write that it couldn't add.
	UnreadKeys []string
	// BrokenWAL, set by OpenSQLite, means that the files show that changes are missing. A warning says how.
	BrokenWAL bool
	// Original is for the caller to set if it knows that the files are k3s's own, and no copy. A missing
	// WAL then means that SQLite has deleted it, at a clean shutdown.
	Original bool

	options Options
	// path is File's name in members or, if members is nil, on the disk; "" if it has none.
	path    string
	members map[string]*os.File
	// unpacked is set if File is a temporary copy.
	unpacked bool
	closers  []io.Closer
}

// Open finds the datastore. Its errors start with the source's name.
func Open(ctx context.Context, name string, o Options) (*Source, error) {
	s := &Source{Name: name, options: o}
	var err error
	if name == "-" {
		s.Name = "standard input"
		err = s.openStream(ctx, o.Stdin)
	} else {
		err = s.openPath(ctx, name)
	}
	if err == nil {
		return s, nil
	}
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	return nil, errors.Join(fmt.Errorf("%s: %w", s.Name, err), s.Close())
}

// Close releases the files, and with them the temporary copies.
func (s *Source) Close() (err error) {
	for _, c := range s.closers {
		err = errors.Join(err, c.Close())
	}
	s.closers = nil
	return err
}

// warn adds a warning, once: a source may be read several times.
func (s *Source) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.Warnings, text) {
		s.Warnings = append(s.Warnings, text)
	}
}

// open doesn't block on a named pipe, which another user may have put there.
func (s *Source) open(path string) (*os.File, fs.FileInfo, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}
	s.closers = append(s.closers, f)
	info, err := f.Stat()
	return f, info, err
}

func (s *Source) openPath(ctx context.Context, path string) error {
	f, info, err := s.open(path)
	switch {
	case err != nil && looksLikeAddress(path):
		s.Name = "the source"
		return errors.New("there is no such file; shimctl import reads databases at addresses that start with " +
			"postgres://, mysql:// or https://")
	case errors.Is(err, fs.ErrNotExist):
		if found, err := s.followConfig(ctx, path); found || err != nil {
			return err
		}
		fallthrough
	case err != nil:
		if cause, ok := errors.AsType[*fs.PathError](err); ok {
			return cause.Err // Open adds the path
		}
		return err
	case info.IsDir():
		return s.openDirectory(ctx, path)
	case info.Mode()&fs.ModeNamedPipe != 0:
		if err := awaitWriter(f); err != nil {
			return err
		}
		return s.openStream(ctx, f)
	case !info.Mode().IsRegular():
		return errors.New("it is not a regular file, a directory or a pipe")
	}
	if s.Kind, err = kindOfFile(f); err == nil && s.Kind == unknown && isConfigFile(path) {
		return s.openConfigFile(ctx, path)
	}
	return s.openFile(ctx, path)
}

// looksLikeAddress reports whether a name may contain a password, and so must not be shown.
func looksLikeAddress(name string) bool {
	user, _, ok := strings.Cut(name, ":")
	return ok && strings.Contains(name[len(user):], "@") || strings.Contains(strings.ToLower(name), "password")
}

// openFile opens a regular file on the disk.
func (s *Source) openFile(ctx context.Context, path string) error {
	f, info, err := s.open(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return errors.New("it is not a regular file")
	}
	// A database's other files are beside the file itself, and not beside a link to it. /dev/stdin
	// may lead to a file without a name.
	if real, err := filepath.EvalSymlinks(path); err == nil {
		s.path, _ = filepath.Abs(real)
	}
	head, err := headOf(f)
	if err != nil {
		return err
	}
	if unpack.IsPacked(head) {
		s.PackedBytes = info.Size()
		return s.extract(ctx, f)
	}
	if s.File, s.Kind = f, kindOf(head); s.Kind == unknown {
		return whyNoSource(head)
	}
	return nil
}

// extract unpacks a stream, and chooses the datastore in it.
func (s *Source) extract(ctx context.Context, from io.Reader) error {
	var rejected error
	var unreadable []error
	got, err := unpack.Extract(ctx, from, unpack.Options{
		Dir: s.options.TempDir, Progress: s.options.Progress, Skip: isWorkloadData,
		Keep: func(name string, head []byte) bool {
			if kindOf(head) != unknown || isCompanion(name) || isConfigMember(name) {
				return true
			}
			switch why := whyNoSource(head); {
			case name == "":
				rejected = why
			case s.rank(name, unknown) < rankOther && len(unreadable) < shownNames:
				unreadable = append(unreadable, fmt.Errorf("%s: %w", name, why))
			case filepath.Base(name) == "PG_VERSION":
				rejected = errPostgresDirectory
			case rejected == nil && (errors.Is(why, errDump) || errors.Is(why, errSQL)):
				rejected = fmt.Errorf("%s: %w", name, why)
			}
			return false
		},
	})
	if err != nil {
		return err
	}
	s.closers, s.unpacked = append(s.closers, got), true
	if s.File = got.Files[""]; s.File != nil {
		s.Kind, err = kindOfFile(s.File)
		return err
	}
	s.members, unreadable = got.Files, append(unreadable, got.Unreadable...)
	kinds := map[string]Kind{}
	for name, f := range got.Files {
		if kinds[name], err = kindOfFile(f); err != nil {
			return err
		}
	}
	maps.DeleteFunc(kinds, func(_ string, k Kind) bool { return k == unknown })
	if len(kinds) == 0 {
		if err := errors.Join(append(unreadable, rejected)...); err != nil {
			return err
		}
		return errors.New("the archive contains no state.db, etcd database or snapshot")
	}
	if s.path, err = s.choose(kinds); err != nil {
		return fmt.Errorf("%w: unpack it and specify one file", err)
	}
	if s.File, s.Kind = got.Files[s.path], kinds[s.path]; len(got.Files) > 1 {
		s.Name += " (" + s.path + ")"
	}
	for _, err := range unreadable {
		s.warn("a file in the archive can't be read: %v", err)
	}
	return s.checkArchivedConfig()
}

// namesIn returns the files in a directory of the archive or the disk, sorted.
func (s *Source) namesIn(dir string) (names []string, err error) {
	if s.members != nil {
		for name := range s.members {
			if filepath.Dir(name) == dir {
				names = append(names, filepath.Base(name))
			}
		}
		slices.Sort(names)
		return names, nil
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// companion opens another file of the datastore, such as its WAL, and decompresses it if necessary.
func (s *Source) companion(ctx context.Context, path string) (*os.File, error) {
	if s.members != nil {
		return s.members[path], nil
	}
	f, info, err := s.open(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	if head, err := headOf(f); err != nil || !s.unpacked || !unpack.IsPacked(head) {
		return f, err
	}
	got, err := unpack.Extract(ctx, f, unpack.Options{
		Dir: s.options.TempDir, Progress: s.options.Progress,
		Keep: func(name string, _ []byte) bool { return name == "" },
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	s.closers = append(s.closers, got)
	if got.Files[""] == nil {
		return nil, fmt.Errorf("%s is itself an archive: unpack both files into one directory", path)
	}
	return got.Files[""], nil
}
