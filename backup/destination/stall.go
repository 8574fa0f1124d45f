package destination

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"kineshim/backup/store"
)

// stallTimeout is long enough for a NAS to spin up its disks.
const stallTimeout = 60 * time.Second

var errStalled = fmt.Errorf("timeout: the destination has not responded for %.0f s", stallTimeout.Seconds())

// stallGuard fails calls that make no progress. It doesn't limit their duration, which depends on
// the size of the object and the speed of the link.
type stallGuard struct{ store.Tree }

// watchdog cancels a call's context when its timer expires.
type watchdog struct {
	timer  *time.Timer
	cancel context.CancelCauseFunc
}

func watch(ctx context.Context) (context.Context, watchdog) {
	ctx, cancel := context.WithCancelCause(ctx)
	w := watchdog{time.AfterFunc(stallTimeout, func() { cancel(errStalled) }), cancel}
	return store.WithProgress(ctx, w.reset), w
}

func (w watchdog) reset() { w.timer.Reset(stallTimeout) }

func (w watchdog) stop() {
	w.timer.Stop()
	w.cancel(nil)
}

func (g stallGuard) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	ctx, w := watch(ctx)
	defer w.stop()
	src := &source{content: content, progress: w.reset}
	defer src.detach()
	return g.Tree.Put(ctx, name, src, size)
}

func (g stallGuard) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	ctx, w := watch(ctx)
	r, err := g.Tree.Get(ctx, name)
	if err != nil {
		w.stop()
		return nil, err
	}
	w.timer.Stop()
	return watchedReader{r, w}, nil
}

func (g stallGuard) List(ctx context.Context) ([]store.Object, error) {
	ctx, w := watch(ctx)
	defer w.stop()
	return g.Tree.List(ctx)
}

func (g stallGuard) ListAfter(ctx context.Context, name string) ([]store.Object, error) {
	ctx, w := watch(ctx)
	defer w.stop()
	return g.Tree.ListAfter(ctx, name)
}

func (g stallGuard) GetRange(ctx context.Context, name string, offset int64, length int) ([]byte, error) {
	ctx, w := watch(ctx)
	defer w.stop()
	return g.Tree.GetRange(ctx, name, offset, length)
}

func (g stallGuard) ListFolder(ctx context.Context, folder string) ([]store.Object, error) {
	ctx, w := watch(ctx)
	defer w.stop()
	return g.Tree.ListFolder(ctx, folder)
}

func (g stallGuard) Delete(ctx context.Context, name string) error {
	ctx, w := watch(ctx)
	defer w.stop()
	return g.Tree.Delete(ctx, name)
}

// source counts each read of an upload as progress.
type source struct {
	progress func()

	mu      sync.Mutex
	content io.ReaderAt
}

func (s *source) ReadAt(p []byte, offset int64) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.content == nil {
		return 0, context.Canceled
	}
	defer s.progress()
	return s.content.ReadAt(p, offset)
}

// detach lets the caller reuse the content, although a goroutine of a failed call may still run.
func (s *source) detach() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.content = nil
}

// watchedReader runs the timer only during reads: a slow consumer is no stall.
type watchedReader struct {
	io.ReadCloser
	watchdog
}

func (r watchedReader) Read(p []byte) (int, error) {
	r.reset()
	defer r.timer.Stop()
	return r.ReadCloser.Read(p)
}

func (r watchedReader) Close() error {
	defer r.stop()
	return r.ReadCloser.Close()
}
