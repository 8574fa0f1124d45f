package restic

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"kineshim/backup/store"
)

var errPruned = store.Permanent(errors.New("a prune has moved the backup's data meanwhile: try again"))

// readPack returns a part of a pack. If the pack is truncated or missing, filler replaces the lost
// bytes. restic authenticates each blob, so it reports exactly the affected files, and continues. After
// an error response, older versions would retry for a minute, and then give up the whole pack.
func (s *server) readPack(ctx context.Context, id string, offset int64, length int) ([]byte, error) {
	r := s.repository
	size, isShort := s.shortPacks.Load(id)
	if !isShort {
		part, readErr := r.store.GetRange(ctx, r.name(data, id), offset, length)
		if readErr == nil {
			return part, nil
		}

		listed, err := s.packSize(ctx, id)
		if err != nil {
			return nil, err
		}
		if listed >= offset+int64(length) {
			if absent(readErr) { // A proxy may respond with 404 while its server restarts.
				return nil, fmt.Errorf("%s is listed, but was not found", r.name(data, id))
			}
			return nil, readErr
		}
		size = listed
		s.shortPacks.Store(id, size)
	}

	part := bytes.Repeat([]byte{0xff}, length)
	if remaining := min(size.(int64)-offset, int64(length)); remaining > 0 {
		intact, err := r.store.GetRange(ctx, r.name(data, id), offset, int(remaining))
		if err != nil {
			return nil, err
		}
		copy(part, intact)
	}
	return part, nil
}

// packSize returns 0 for a pack that is lost, and errPruned for one that a prune may have replaced.
func (s *server) packSize(ctx context.Context, id string) (int64, error) {
	packs, err := s.repository.list(ctx, data+"/"+id[:2])
	if err != nil {
		return 0, err
	}
	for _, pack := range packs {
		if pack.ID == id {
			return pack.Size, nil
		}
	}

	// A prune removes the index that names a pack before it removes the pack.
	current, err := s.repository.list(ctx, index)
	if err != nil {
		return 0, err
	}
	exists := map[string]bool{}
	for _, e := range current {
		exists[e.ID] = true
	}
	for used := range s.indexes.Range {
		if !exists[used.(string)] {
			return 0, errPruned
		}
	}
	return 0, nil
}
