package restic

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// maxForget keeps the arguments below the kernel's limit.
const maxForget = 1000

// Forget removes snapshots, but not their data. During a backup it fails with ErrLocked.
func (r *Repository) Forget(ctx context.Context, ids []string) error {
	if err := checkIDs(ids...); err != nil {
		return err
	}
	for some := range slices.Chunk(ids, maxForget) {
		if err := r.write(ctx, job{args: append([]string{"forget"}, some...)}); err != nil {
			return err
		}
	}
	return nil
}

// Prune removes the data that no snapshot needs. During a backup it fails with ErrLocked.
func (r *Repository) Prune(ctx context.Context) error {
	err := r.write(ctx, job{args: []string{"prune"}})
	if err == nil || errors.Is(err, ErrLocked) {
		return err
	}
	// Repacking needs space. At a full destination, first remove the packs that are entirely unused.
	if r.write(ctx, job{args: []string{"prune", "--max-repack-size=0"}}) != nil {
		return err
	}
	return r.write(ctx, job{args: []string{"prune"}})
}

// Check verifies the repository's structure, and reads one of at most 256 parts of its data, counted
// from 1. It takes no lock, so that backups continue. It must not run during a Forget or Prune.
func (r *Repository) Check(ctx context.Context, part, parts int) error {
	args := []string{"check", fmt.Sprintf("--read-data-subset=%d/%d", part, parts)}
	_, err := r.run(ctx, job{args: args, needsAll: true})
	return err
}
