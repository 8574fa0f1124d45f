package destination

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/backup/store"
)

// slow makes progress in some steps, each just in time, and then hangs.
type slow struct {
	store.Tree
	steps int
}

const step = stallTimeout - time.Second

func (s slow) run(ctx context.Context, progress func()) error {
	for range s.steps {
		time.Sleep(step)
		progress()
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

func (s slow) Put(ctx context.Context, _ string, content io.ReaderAt, _ int64) error {
	return s.run(ctx, func() { _, _ = content.ReadAt(make([]byte, 1), 0) })
}

func (s slow) List(ctx context.Context) ([]store.Object, error) {
	return nil, s.run(ctx, func() { store.Progress(ctx) })
}

func (s slow) Delete(ctx context.Context, _ string) error { return s.run(ctx, func() {}) }

func (s slow) Get(ctx context.Context, _ string) (io.ReadCloser, error) {
	r, w := io.Pipe()
	go func() { w.CloseWithError(s.run(ctx, func() { _, _ = w.Write([]byte{0}) })) }()
	return r, nil
}

func TestStallGuard_FailsOnlyWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, ctx, begin := stallGuard{slow{steps: 3}}, t.Context(), time.Now()
		want := func(call string, err error, after time.Duration) {
			if took := time.Since(begin); !errors.Is(err, errStalled) || took != after+stallTimeout {
				t.Errorf("%s returned %v after %v", call, err, took)
			}
			begin = time.Now()
		}
		want("Put", g.Put(ctx, "a", strings.NewReader("x"), 1), 3*step)
		_, err := g.List(ctx)
		want("List", err, 3*step)
		want("Delete", stallGuard{slow{}}.Delete(ctx, "a"), 0)

		r, err := g.Get(ctx, "a")
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		time.Sleep(time.Hour) // a slow consumer
		_, err = io.ReadAll(r)
		want("Read", err, time.Hour+2*step)
	})
}
