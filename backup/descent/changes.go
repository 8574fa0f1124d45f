package descent

import (
	"bytes"
	"context"
	"hash/maphash"
	"io"
	"slices"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/changes"
	"kineshim/kineshim/snapshot"
)

var seed = maphash.MakeSeed()

func hashRow(r snapshot.Row) uint64 { return maphash.Bytes(seed, snapshot.AppendRow(nil, r)) }

// hashes has a hash of each revision's changes.
type hashes map[int64]uint64

func (h hashes) add(r snapshot.Row, deleted bool) {
	if deleted {
		r = snapshot.Row{Key: r.Key, Mod: r.Mod}
	}
	h[r.Mod] += hashRow(r)
}

func (h hashes) overlaps(e catalog.Entry) bool {
	for revision := range h {
		if e.After < revision && revision <= e.Through {
			return true
		}
	}
	return false
}

// compareChanges compares the later revisions that both sides have, and reports whether those are all.
// Descends requires that End is among them.
func (c Check) compareChanges(ctx context.Context, after int64) (_ Result, all bool, _ error) {
	live := hashes{}
	complete, err := c.liveChanges(ctx, after, c.End, live.add)
	if err != nil {
		return Unknown, false, err
	}
	equal := map[int64]bool{}
	for _, e := range c.Stored.Of(catalog.Changes).Where(live.overlaps) {
		stored, err := c.storedChanges(ctx, e)
		if archive.IsUnreadable(err) { // it may have been merged
			continue
		} else if err != nil {
			return Unknown, false, err
		}
		for revision, hash := range stored {
			if own, has := live[revision]; has && own != hash {
				return Diverges, false, nil
			} else if has {
				equal[revision] = true
			}
		}
	}
	if !equal[c.End] {
		return Unknown, false, nil
	}
	return Descends, complete && len(equal) == len(live), nil
}

func (c Check) storedChanges(ctx context.Context, e catalog.Entry) (hashes, error) {
	object, err := c.Archive.Open(ctx, e)
	if err != nil {
		return nil, err
	}
	defer object.Close()
	stored := hashes{}
	return stored, decode(object, e.After, e.Through, stored.add)
}

// liveChanges yields the changes in a range that still exist, in order, and reports whether all do.
func (c Check) liveChanges(ctx context.Context, after, through int64,
	yield func(_ snapshot.Row, deleted bool)) (complete bool, err error) {
	complete = true
	after = max(after, 1) // an empty datastore's revision
	_, compacted := c.Live.Position()
	if b, ok := c.Journal.Batch(); ok && after < min(compacted, through) && b.After < compacted {
		err = decode(bytes.NewReader(slices.Concat(b.Data...)), after, through, yield)
		complete = b.After <= after
		after = max(after, b.Through)
	}
	if after < min(compacted, through) {
		after, complete = compacted, false
	}
	for err == nil && after < through {
		after, err = c.Live.Changes(ctx, after, through, yield)
	}
	return complete, err
}

// decode yields a stream's changes in a range, once each: the parts of a merged object may overlap.
func decode(from io.Reader, after, through int64, yield func(_ snapshot.Row, deleted bool)) error {
	in := changes.NewReader(from)
	wanted := false
	for {
		switch rec, err := in.Next(); {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case rec.Kind == changes.Revision:
			wanted = after < rec.Revision && rec.Revision <= through
			after = max(after, rec.Revision)
		case wanted && rec.Kind != changes.Lease:
			rec.Row.Mod = after
			yield(rec.Row, rec.Kind == changes.Delete)
		}
	}
}
