package datadir

import (
	"context"
)

const InitdbWhat = initdbWhat

func (b *Builder) FreshDataDir(ctx context.Context) (string, error) {
	return b.freshDataDir(ctx)
}

func (b *Builder) ReplaceDataDir(ctx context.Context, fresh, what string) error {
	return b.replaceDataDir(ctx, fresh, what)
}
