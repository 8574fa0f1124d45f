package filestore

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/iotest"
	"testing/synctest"
	"time"

	"kineshim/backup/store"
	"kineshim/backup/store/storetest"
)

// faulty is a read-only file system with the faults that a test can't cause in a real one.
type faulty struct {
	FS
	files fstest.MapFS
	// before is called by Stat and ReadDir.
	before func(path string) error
	// content is what every file has.
	content io.ReadCloser
}

func newFaulty() *faulty {
	files := fstest.MapFS{store.Marker: {}, "a/b": {Data: []byte("12")}, "lost+found/c": {}}
	return &faulty{files: files, before: func(string) error { return nil }}
}

func (f *faulty) Use(_ context.Context, use func(FS) error) error { return use(f) }
func (f *faulty) Close() error                                    { return nil }

func (f *faulty) Open(string) (Reader, error) {
	return struct {
		io.ReadCloser
		io.ReaderAt
	}{ReadCloser: f.content}, nil
}

func (f *faulty) Stat(path string) (fs.FileInfo, error) {
	if err := f.before(path); err != nil {
		return nil, err
	}
	return f.files.Stat(path)
}

func (f *faulty) ReadDir(path string) (infos []fs.FileInfo, _ error) {
	entries, err := f.files.ReadDir(path)
	for _, e := range entries {
		infos = append(infos, e.(fs.FileInfo))
	}
	return infos, errors.Join(err, f.before(path))
}

func TestStore_HungMount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var blocked atomic.Int32
		back, f := make(chan struct{}), newFaulty()
		f.before = func(string) error {
			blocked.Add(1)
			<-back
			return nil
		}
		s := New(f, ".")
		for range 3 * maxStuck {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if _, err := s.Get(ctx, "a/b"); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
			cancel()
		}
		if n := blocked.Load(); n != maxStuck {
			t.Errorf("%d calls are blocked", n)
		}
		f.content = io.NopCloser(iotest.ErrReader(io.EOF)) // stateless, because all blocked calls read it at once
		close(back)
		storetest.WantList(t, s, map[string]int64{"a/b": 2, "lost+found/c": 0})
	})
}

func TestStore_HungOrTruncatedRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, want := range []error{context.DeadlineExceeded, io.ErrUnexpectedEOF} {
			f := newFaulty()
			r, w := io.Pipe()
			defer w.Close()
			if f.content = r; want == io.ErrUnexpectedEOF {
				w.Close()
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			object, err := New(f, ".").Get(ctx, "a/b")
			if err == nil {
				_, err = io.ReadAll(object)
			}
			if !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	})
}

func TestStore_ListNamesForbiddenFolders(t *testing.T) {
	f, fault := newFaulty(), fs.ErrPermission
	f.before = func(path string) error { return map[string]error{"lost+found": fault}[path] }
	f.files["lost+found"] = &fstest.MapFile{Mode: fs.ModeDir}
	delete(f.files, "lost+found/c")
	storetest.WantList(t, New(f, "."), map[string]int64{"a/b": 2, "lost+found/": 0})
	fault = errors.New("input/output error")
	_, err := New(f, ".").List(t.Context())
	storetest.WantError(t, err, "input/output error")
}
