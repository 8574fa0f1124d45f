package local

import (
	"context"
	"fmt"
	"slices"

	"kineshim/volumes"
	"kineshim/volumes/backups"
)

// Choose returns the named volumes, or all that this server backs up.
func (s *Session) Choose(ctx context.Context, refs []string) ([]volumes.Volume, error) {
	server := s.Backups()
	st, err := server.Observe(ctx)
	if err != nil {
		return nil, err
	}

	for _, ref := range refs {
		v, err := volumes.Find(st.Volumes, ref)
		if err != nil {
			return nil, err
		}
		if err := server.Covers(v); err != nil {
			return nil, err
		}
	}

	return slices.DeleteFunc(st.Volumes, func(v volumes.Volume) bool {
		isWanted := len(refs) == 0 || slices.Contains(refs, v.Ref())
		return !isWanted || server.Covers(v) != nil
	}), nil
}

// BackUp backs up volumes in one pause. They must be sorted by Ref, which is the order of all locking.
func (s *Session) BackUp(ctx context.Context, group []volumes.Volume) ([]backups.Result, error) {
	for _, v := range group {
		lock, err := s.Host.Lock(ctx, v.UID, func() {
			fmt.Fprintf(s.Stdout, "Waiting for another backup or restore of %s.\n", v.Ref())
		})
		if err != nil {
			return nil, fmt.Errorf("back up %s: %w", v.Ref(), err)
		}
		defer lock.Close()
	}

	show := s.NewProgress(volumes.Refs(group))
	defer show.Clear()
	transferred := map[volumes.Claim]int64{}
	var total int64
	results, err := s.Backups().BackUp(ctx, backups.Request{
		Volumes: group,
		Progress: func(c volumes.Claim, bytes int64) {
			total += bytes - transferred[c]
			transferred[c] = bytes
			show.BytesSoFar(total)
		},
		Waiting: func() {
			show.Clear()
			fmt.Fprintln(s.Stdout, "Waiting for the repository's lock, which a check or prune holds.\n"+
				"If that was interrupted, its lock expires after 30 minutes.")
		},
	})
	if err != nil {
		return nil, fmt.Errorf("back up %s: %w", volumes.Refs(group), err)
	}
	return results, nil
}
