package filestore

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"

	"kineshim/backup/store"
)

const (
	// The content is encrypted, and root must be able to read it on NFS with root_squash.
	fileMode, folderMode fs.FileMode = 0o644, 0o755
	// syncEvery limits the data that one sync waits for, so that a slow share doesn't look stalled.
	syncEvery = 8 << 20
	// renameTries allows for concurrent deletions that remove the empty folder.
	renameTries = 5
)

func (t tree) put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	var err error
	if name == store.Marker {
		err = t.mkdirAll(t.root)
	} else {
		err = t.checkMarker()
	}
	if err != nil {
		return err
	}
	temp := t.path(tempPrefix + rand.Text())
	if err = t.write(ctx, temp, content, size); err == nil {
		err = t.publish(ctx, temp, name)
	}
	if err != nil {
		_ = t.Remove(temp) // If this fails, a later listing removes it.
	}
	if errors.Is(err, fs.ErrExist) {
		err = t.compare(ctx, name, io.NewSectionReader(content, 0, size))
	}
	if err != nil {
		return err
	}
	return t.SyncDirectory(path.Dir(t.path(name)))
}

func (t tree) write(ctx context.Context, temp string, content io.ReaderAt, size int64) (err error) {
	f, err := t.Create(temp)
	if err != nil {
		return err
	}
	defer func() {
		if closeErr := f.Close(); err == nil {
			err = closeErr
		}
	}()
	t.chmod(temp, fileMode)
	for offset := int64(0); ; offset += syncEvery {
		want := min(size-offset, syncEvery)
		n, err := io.Copy(f, io.LimitReader(io.NewSectionReader(content, offset, want), want))
		switch {
		case err != nil:
			return err
		case n < want:
			return fmt.Errorf("the content has %d of %d bytes: %w", offset+n, size, io.ErrUnexpectedEOF)
		case ctx.Err() != nil:
			return context.Cause(ctx)
		}
		if err := f.Sync(); err != nil || offset+n == size {
			return err
		}
	}
}

// publish gives the temporary file its name. The error wraps fs.ErrExist if that is taken.
func (t tree) publish(ctx context.Context, temp, name string) (err error) {
	for range renameTries {
		if name != store.Marker {
			// The share may have been unmounted during the write.
			if err := t.checkMarker(); err != nil {
				return err
			}
		}
		if err := t.mkdirAll(path.Dir(t.path(name))); err != nil {
			return err
		}
		for folder := path.Dir(name); folder != "."; folder = path.Dir(folder) {
			t.share(folder)
		}
		if _, err := t.Stat(t.path(name)); err == nil {
			return fs.ErrExist
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err = t.Rename(temp, t.path(name)); !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return err
}

// compare fails unless the object has this content.
func (t tree) compare(ctx context.Context, name string, content io.Reader) error {
	stored, wanted := sha256.New(), sha256.New()
	if err := t.get(name, io.MultiWriter(stored, store.ProgressWriter(ctx)), func() {}); err != nil {
		return err
	}
	if _, err := io.Copy(wanted, content); err != nil {
		return err
	}
	if !bytes.Equal(stored.Sum(nil), wanted.Sum(nil)) {
		return fmt.Errorf("%w with other content", fs.ErrExist)
	}
	return nil
}

func (t tree) mkdirAll(dir string) error {
	parent := path.Dir(dir)
	if _, err := t.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	if err := t.mkdirAll(parent); err != nil {
		return err
	}
	if err := t.Mkdir(dir); err != nil {
		// Another writer may have been faster. SFTP has no error code for that.
		if _, statErr := t.Stat(dir); statErr != nil {
			return err
		}
	}
	t.chmod(dir, folderMode)
	return t.SyncDirectory(parent)
}

// share lets all who may write to the destination write to a folder too: the servers' users may have
// different IDs. Only the folder's owner can do that; the other server's probe shows if it has.
func (t tree) share(folder string) {
	const shared = 0o022 | fs.ModeSetgid
	top, err := t.Stat(t.root)
	if err != nil || top.Mode()&shared == 0 {
		return
	}
	if own, err := t.Stat(t.path(folder)); err == nil && top.Mode()&shared&^own.Mode() != 0 {
		t.chmod(t.path(folder), folderMode|top.Mode()&shared)
	}
}

// chmod overrides the umask. It may fail: on CIFS and FAT, modes come from the mount options.
func (t tree) chmod(name string, mode fs.FileMode) { _ = t.Chmod(name, mode) }
