package store

import "context"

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
