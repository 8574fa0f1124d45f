package replay

import (
	"context"
	"errors"
	"fmt"
	"io"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/changes"
)

// readChanges adds the changes between the snapshot and the moment to the overlay.
func (b *builder) readChanges(ctx context.Context, atLeast int64) error {
	// lost is about an object that no other one has replaced yet, which ends at lostThrough.
	var lost error
	var lostThrough int64
	for chain := b.history.Following(b.revision); len(chain) > 0 && !b.arrived(); {
		e := chain[0]
		passed, err := b.readObject(ctx, e)
		switch {
		case archive.IsLost(err):
			lost, lostThrough = errors.Join(lost, err), max(lostThrough, e.Through)
			b.history = b.history.Where(func(other catalog.Entry) bool { return other != e })
			chain = b.history.Following(b.revision)
			continue
		case err != nil:
			return err
		}
		if chain = chain[1:]; lost != nil && (passed || b.arrived() || b.revision >= lostThrough) {
			b.result.Damage, lost = append(b.result.Damage, lost), nil
		}
		if passed {
			return nil
		}
	}
	if lost != nil || b.arrived() {
		return lost
	}
	return b.explainEnd(ctx, atLeast)
}

// arrived reports whether the revision that was asked for has been read.
func (b *builder) arrived() bool { return b.Revision != 0 && b.revision >= b.Revision }

func (b *builder) isPast(revision changes.Record) bool {
	return b.Revision != 0 && revision.Revision > b.Revision || !b.Time.IsZero() && revision.Time.After(b.Time)
}

// explainEnd returns an error if the chain ends earlier than it should.
func (b *builder) explainEnd(ctx context.Context, atLeast int64) error {
	if err := FindMissing(ctx, b.archive, b.history, b.revision); err != nil {
		return err
	}
	if b.revision < max(atLeast, b.Revision) {
		return fmt.Errorf("the changes after revision %d are %w", b.revision, archive.ErrMissing)
	}
	r := b.result
	// Of a history that has ended, retention may have left only snapshots.
	last := r.Catalog.OfCluster(r.Base.History.Cluster()).WithoutAbandoned().Of(catalog.Snapshot).Latest()
	thinned := !b.Time.IsZero() && b.revision == r.Base.Through && last.History != r.Base.History
	r.Incomplete = thinned || b.history.Chain().Last().Through > b.revision
	return nil
}

// FindMissing returns an error that names the missing object, if a history continues after the end
// of a chain.
func FindMissing(ctx context.Context, a *archive.Archive, history catalog.Catalog, end int64) error {
	orphan, ok := history.Orphan(end)
	through := orphan.After
	if !ok {
		// Only a verification shows that the last objects are missing.
		orphan = history.Of(catalog.Verified).Latest()
		if through = orphan.Through; through <= end || history.Chain().Last().Through > end {
			return nil
		}
	}
	object, err := a.Open(ctx, orphan)
	if err != nil {
		return fmt.Errorf("the changes after revision %d are %w, and: %w", end, archive.ErrMissing, err)
	}
	object.Close()
	return fmt.Errorf("%s is %w, so there is no backup of revisions %d to %d", object.Previous, archive.ErrMissing,
		end+1, through)
}

// MissingSnapshots returns the snapshots that histories should begin with, but don't.
func MissingSnapshots(ctx context.Context, a *archive.Archive, c catalog.Catalog) (missing catalog.Catalog, _ error) {
	for _, first := range c.Headless() {
		e := catalog.Entry{
			History: first.History, Kind: catalog.Snapshot, Time: first.Time, Through: first.After, ID: "unknown",
		}
		if object, err := a.Open(ctx, first); err == nil {
			object.Close()
			if named, ok := catalog.Parse(object.Previous, 0); ok && named.Kind == catalog.Snapshot {
				e = named
			}
		} else if !archive.IsUnreadable(err) {
			return nil, err
		}
		missing = append(missing, e)
	}
	return missing, nil
}

// readObject reads the revisions that are new. passed means that it has found one after the moment.
// After an error, the overlay may have a part of the object, which reading the same revisions from
// another one completes.
func (b *builder) readObject(ctx context.Context, e catalog.Entry) (passed bool, err error) {
	object, err := b.archive.Open(ctx, e)
	if err != nil {
		return false, err
	}
	defer object.Close()
	defer func() { b.done += object.Downloaded }()
	// open is the revision whose records are being read.
	open := changes.Record{Revision: b.revision, Time: b.time}
	for in, known := changes.NewReader(object), true; ; b.report(object) {
		rec, err := in.Next()
		switch {
		case err == io.EOF:
			b.revision, b.time = e.Through, open.Time
			return false, nil
		case err != nil:
			return false, err
		case rec.Kind == changes.Lease:
			b.leases[rec.Lease.ID] = fresh(rec.Lease.ID, rec.Lease.TTL)
		case rec.Kind == changes.Revision:
			b.revision, b.time = open.Revision, open.Time
			if known = rec.Revision <= b.revision; known {
				continue
			}
			if rec.Revision > b.begun && b.isPast(rec) {
				return true, nil
			}
			open, b.begun = rec, rec.Revision
		case known || !b.wants(rec.Row.Key):
			continue
		case b.follow != nil:
			b.follow(Change{Row: rec.Row, Deleted: rec.Kind == changes.Delete, Time: open.Time, Before: b.revision})
		default:
			if err := b.overlay.add(rec); err != nil {
				return false, err
			}
		}
	}
}
