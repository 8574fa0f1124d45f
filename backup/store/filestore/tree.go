package filestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"kineshim/backup/store"
)

const (
	// tempPrefix starts the names of incomplete files. They are all in the top directory.
	tempPrefix = ".kineshim-tmp-"
	// tempLifetime is far longer than any writer pauses, and than clocks usually differ.
	tempLifetime = 24 * time.Hour
	// readChunk lets SFTP send many requests at once, and still shows progress on a slow link.
	readChunk = 512 << 10
)

// tree has the blocking operations on a destination.
type tree struct {
	FS
	root string
}

func (t tree) path(name string) string { return path.Join(t.root, name) }

func (t tree) checkMarker() error {
	_, err := t.Stat(t.path(store.Marker))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w in %s: check that it is mounted, or run shimctl backup setup if it is new",
			store.ErrNoMarker, t.root)
	}
	return err
}

// get copies an object to w, after a call of opened.
func (t tree) get(name string, w io.Writer, opened func()) error {
	info, err := t.Stat(t.path(name))
	var f io.ReadCloser
	if err == nil {
		f, err = t.Open(t.path(name))
	}
	if err != nil {
		return t.openError(err)
	}
	defer f.Close()
	opened()
	n, err := io.Copy(w, f)
	// A lost connection can look like the end of the file.
	if err == nil && n < info.Size() {
		return io.ErrUnexpectedEOF
	}
	return err
}

// openError distinguishes a missing object from a missing mount.
func (t tree) openError(err error) error {
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	err = t.checkMarker()
	if errors.Is(err, store.ErrNoMarker) {
		return fmt.Errorf("%w: %w", store.ErrNotFound, err)
	}
	return cmp.Or(err, store.ErrNotFound)
}

func (t tree) readAt(ctx context.Context, name string, part []byte, offset int64) error {
	f, err := t.Open(t.path(name))
	if err != nil {
		return t.openError(err)
	}
	defer f.Close()
	section := io.NewSectionReader(f, offset, int64(len(part)))
	for chunk := range slices.Chunk(part, readChunk) {
		_, err := io.ReadFull(io.TeeReader(section, store.ProgressWriter(ctx)), chunk)
		if errors.Is(err, io.EOF) { // would count as a lost connection
			return io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (t tree) list(ctx context.Context) ([]store.Object, error) {
	if err := t.checkMarker(); err != nil {
		return nil, err
	}
	top, err := t.ReadDir(t.root)
	if err != nil {
		return nil, err
	}
	var objects []store.Object
	for _, entry := range top {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		store.Progress(ctx)
		switch {
		case entry.IsDir() && entry.Name() == store.Volumes:
		case entry.IsDir():
			files, err := t.listFolder(entry.Name())
			if err != nil {
				return nil, err
			}
			objects = append(objects, files...)
		case strings.HasPrefix(entry.Name(), tempPrefix):
			if time.Since(entry.ModTime()) > tempLifetime {
				_ = t.Remove(t.path(entry.Name())) // A restore must work with read-only access.
			}
		case entry.Mode().IsRegular():
			objects = append(objects, store.Object{Name: entry.Name(), Size: entry.Size()})
		}
	}
	// If the share was unmounted meanwhile, the listing is incomplete.
	return objects, t.checkMarker()
}

// listFolder returns a folder's files, or the folder itself if it is forbidden.
func (t tree) listFolder(folder string) ([]store.Object, error) {
	objects, err := t.children(folder)
	if errors.Is(err, fs.ErrPermission) { // usually lost+found, or a NAS's recycle bin
		return []store.Object{{Name: folder + "/"}}, nil
	}
	return slices.DeleteFunc(objects, store.Object.IsFolder), err
}

func (t tree) children(folder string) (objects []store.Object, _ error) {
	files, err := t.ReadDir(t.path(folder))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, f := range files {
		if f.IsDir() {
			objects = append(objects, store.Object{Name: folder + "/" + f.Name() + "/"})
		} else if f.Mode().IsRegular() {
			objects = append(objects, store.Object{Name: folder + "/" + f.Name(), Size: f.Size()})
		}
	}
	return objects, nil
}

func (t tree) delete(name string) error {
	if name != store.Marker {
		if err := t.checkMarker(); err != nil {
			return err
		}
	}
	if err := t.Remove(t.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if folder := path.Dir(name); folder != "." {
		_ = t.RemoveDirectory(t.path(folder)) // It usually isn't empty, and SFTP has no error code for that.
	}
	return nil
}
