package descent

import (
	"context"

	"kineshim/backup/catalog"
	"kineshim/backup/journal"
	"kineshim/backup/replay"
	"kineshim/kineshim/snapshot"
)

// storedKey is a key at the history's end.
type storedKey struct {
	create, version int64
	hash            uint64
	// explained means that the live data has it unchanged, or has the change that replaced it.
	explained bool
}

// comparison checks that the live data could have come from the keys at a revision.
type comparison struct {
	end          int64
	stored       map[string]*storedKey
	contradicted bool
}

func (c Check) compareKeys(ctx context.Context) (Result, error) {
	stored, err := c.storedKeys(ctx)
	if err != nil {
		return Unknown, err
	}
	live, release, err := c.Live.Snapshot()
	if err != nil {
		return Unknown, err
	}
	defer release()
	k := comparison{end: c.End, stored: stored}
	if _, err := c.liveChanges(ctx, c.End-1, c.End, k.change); err != nil {
		return Unknown, err
	}
	complete, err := c.liveChanges(ctx, c.End, live.Header.Revision, k.change)
	if err != nil {
		return Unknown, err
	}
	err = live.Rows(ctx, func(r snapshot.Row) error {
		k.row(r)
		return nil
	})
	if err != nil {
		return Unknown, err
	}
	return k.result(complete), nil
}

func (c Check) storedKeys(ctx context.Context) (map[string]*storedKey, error) {
	moment := catalog.Moment{History: string(c.History), Revision: c.End}
	restored, err := replay.Build(ctx, c.Archive, replay.Options{Moment: moment})
	if err != nil {
		return nil, err
	}
	defer restored.Close()
	keys := map[string]*storedKey{}
	return keys, restored.Rows(ctx, func(r snapshot.Row) error {
		keys[r.Key] = &storedKey{create: r.Create, version: r.Version, hash: hashRow(r)}
		return nil
	})
}

// change checks a live change at the end or after it.
func (k *comparison) change(r snapshot.Row, deleted bool) {
	switch s := k.stored[r.Key]; {
	case !deleted:
		k.row(r)
	case s != nil && r.Mod > k.end:
		s.explained = true
	}
}

// row checks a live row that was current at the end or after it.
func (k *comparison) row(r snapshot.Row) {
	switch s := k.stored[r.Key]; {
	case r.Create > k.end:
	case s != nil && r.Mod <= k.end && s.hash == hashRow(r):
		s.explained = true
	case s != nil && r.Mod > k.end && s.create == r.Create && s.version < r.Version:
		s.explained = s.explained || s.version+1 == r.Version
	default:
		k.contradicted = true
	}
}

// result judges what has been checked. complete means that this includes all changes since the end.
func (k *comparison) result(complete bool) Result {
	if k.contradicted {
		return Diverges
	}
	for key, s := range k.stored {
		switch {
		case s.explained:
		case complete:
			return Diverges
		case !journal.IsRoutine(key):
			return Unknown
		}
	}
	return Descends
}
