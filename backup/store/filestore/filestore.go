// Package filestore keeps objects as files, in a local or remote file system.
//
// An object is written to a temporary file, synced and renamed. Nothing but store.Marker is written
// to a directory that lacks it: that is probably the mount point of a share that isn't mounted.
package filestore

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"path"
	"sync/atomic"
	"time"

	"kineshim/backup/store"
)

// FS is a file system. Its calls may block forever. Errors wrap fs.ErrNotExist and fs.ErrPermission
// where those apply.
type FS interface {
	Stat(path string) (fs.FileInfo, error)
	ReadDir(path string) ([]fs.FileInfo, error)
	Open(path string) (Reader, error)
	// Create fails if the file exists.
	Create(path string) (File, error)
	Mkdir(path string) error
	Chmod(path string, mode fs.FileMode) error
	// Rename refuses to replace a file, if the file system is able to.
	Rename(from, to string) error
	Remove(path string) error
	// RemoveDirectory fails unless it is empty.
	RemoveDirectory(path string) error
	SyncDirectory(path string) error
}

// Reader is an existing file.
type Reader interface {
	io.ReadCloser
	io.ReaderAt
}

// File is a new file.
type File interface {
	io.WriteCloser
	Sync() error
}

// Backend provides the file system.
type Backend interface {
	// Use calls f, and adds a remedy to its error if there is one. It may outlast the context.
	Use(ctx context.Context, f func(FS) error) error
	Close() error
}

const (
	// maxStuck limits the calls that still block after their callers have left. On a dead NFS mount
	// each holds a thread until the server is back.
	maxStuck = 8
	// stuckPoll is how often a new call checks whether one of them has returned.
	stuckPoll = 50 * time.Millisecond
)

// Store implements store.Tree.
//
// Put never replaces a file. It succeeds if the file has the same content, so that a call with an
// unknown outcome can be repeated. Otherwise its error wraps fs.ErrExist.
type Store struct {
	backend Backend
	root    string
	stuck   atomic.Int32
}

// New returns the store in the directory root.
func New(backend Backend, root string) *Store { return &Store{backend: backend, root: root} }

// run calls f in a goroutine, and leaves it behind when the context is done: a system call on a dead
// mount can't be interrupted.
func (s *Store) run(ctx context.Context, f func(tree) error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	// This waits instead of failing, because calls that were merely canceled return in a moment.
	for s.stuck.Load() >= maxStuck {
		select {
		case <-time.After(stuckPoll):
		case <-ctx.Done():
			return fmt.Errorf("earlier calls for %s are still blocked: %w", s.root, context.Cause(ctx))
		}
	}
	var settled atomic.Bool
	done := make(chan error, 1)
	go func() {
		done <- s.backend.Use(ctx, func(fsys FS) error { return f(tree{fsys, s.root}) })
		if settled.Swap(true) {
			s.stuck.Add(-1)
		}
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		if !settled.Swap(true) {
			s.stuck.Add(1)
		}
		return context.Cause(ctx)
	}
}

// Put implements store.Store.
func (s *Store) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	if err := store.CheckName(name); err != nil {
		return err
	}
	if err := s.run(ctx, func(t tree) error { return t.put(ctx, name, content, size) }); err != nil {
		return fmt.Errorf("store %s: %w", name, err)
	}
	return nil
}

// Get implements store.Store. If the marker is missing too, the error also wraps store.ErrNoMarker.
func (s *Store) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := store.CheckName(name); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	opened, failed := make(chan struct{}), make(chan error, 1)
	go func() {
		err := s.run(ctx, func(t tree) error { return t.get(name, w, func() { close(opened) }) })
		if err != nil {
			err = fmt.Errorf("read %s: %w", name, err)
		}
		w.CloseWithError(err)
		failed <- err
	}()
	select {
	case <-opened:
	case err := <-failed:
		if err != nil {
			cancel()
			return nil, err
		}
	}
	return reader{r, cancel}, nil
}

type reader struct {
	*io.PipeReader
	cancel context.CancelFunc
}

func (r reader) Close() error {
	r.cancel()
	return r.PipeReader.Close()
}

// List implements store.Store. It also removes old temporary files.
func (s *Store) List(ctx context.Context) ([]store.Object, error) {
	var objects []store.Object
	err := s.run(ctx, func(t tree) (err error) {
		objects, err = t.list(ctx)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list objects: %w", err)
	}
	return objects, nil
}

// ListAfter implements store.Store. A directory can't be read in part, and reading it isn't billed.
func (s *Store) ListAfter(ctx context.Context, name string) ([]store.Object, error) {
	if err := store.CheckName(name); err != nil {
		return nil, err
	}
	var objects []store.Object
	err := s.run(ctx, func(t tree) (err error) {
		objects, err = t.listFolder(path.Dir(name))
		return cmp.Or(err, t.checkMarker())
	})
	if err != nil {
		return nil, fmt.Errorf("list objects: %w", err)
	}
	return objects, nil
}

// GetRange implements store.Tree.
func (s *Store) GetRange(ctx context.Context, name string, offset int64, length int) ([]byte, error) {
	if err := store.CheckName(name); err != nil {
		return nil, err
	}
	part := make([]byte, length)
	if err := s.run(ctx, func(t tree) error { return t.readAt(ctx, name, part, offset) }); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return part, nil
}

// ListFolder implements store.Tree.
func (s *Store) ListFolder(ctx context.Context, folder string) ([]store.Object, error) {
	if err := store.CheckName(folder); err != nil {
		return nil, err
	}
	var objects []store.Object
	err := s.run(ctx, func(t tree) (err error) {
		objects, err = t.children(folder)
		return cmp.Or(err, t.checkMarker())
	})
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", folder, err)
	}
	return objects, nil
}

// Delete implements store.Store. It also removes a folder that has become empty.
func (s *Store) Delete(ctx context.Context, name string) error {
	if err := store.CheckName(name); err != nil {
		return err
	}
	if err := s.run(ctx, func(t tree) error { return t.delete(name) }); err != nil {
		return fmt.Errorf("delete %s: %w", name, err)
	}
	return nil
}

// Close implements store.Store.
func (s *Store) Close() error { return s.backend.Close() }
