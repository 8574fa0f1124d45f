package store

import (
	"context"
	"io"
)

type progressKey struct{}

// WithProgress returns a context for which Progress calls report.
func WithProgress(ctx context.Context, report func()) context.Context {
	return context.WithValue(ctx, progressKey{}, report)
}

// Progress reports that a call has advanced in a way that its caller can't see, as a listing does.
func Progress(ctx context.Context) {
	if report, ok := ctx.Value(progressKey{}).(func()); ok {
		report()
	}
}

// ProgressWriter counts each write as progress, and fails once the context is done.
func ProgressWriter(ctx context.Context) io.Writer { return progressWriter{ctx} }

type progressWriter struct{ ctx context.Context }

func (w progressWriter) Write(p []byte) (int, error) {
	Progress(w.ctx)
	return len(p), context.Cause(w.ctx)
}
