// Package replay builds the data of one moment from a snapshot and the changes that follow it. Its
// memory doesn't grow with the data.
package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/changes"
	"kineshim/backup/scratch"
	"kineshim/kineshim/snapshot"
)

const (
	// listings is how often the destination is listed while objects are missing and it keeps changing:
	// the cluster may be merging them.
	listings = 3
	// unknownTTL is for a lease that expired before it could be recorded, in seconds.
	unknownTTL = 60
)

// Options say what to build.
type Options struct {
	catalog.Moment
	// Wants selects keys; nil is all.
	Wants func(key string) bool
	// Progress receives the bytes that have been downloaded, and an estimate of the total. It may be nil.
	Progress func(done, total int64)

	runBytes int // replaces the constant in tests
}

// Result is the data at a moment. Header.Taken is the time of its last change. Call Close.
type Result struct {
	snapshot.Content
	// Catalog is the listing that was used, and Base the snapshot.
	Catalog catalog.Catalog
	Base    catalog.Entry
	// Config is nil if it is missing or damaged.
	Config *archive.Config
	// Damage names the objects that are lost, but that the keys didn't depend on.
	Damage []error
	// Incomplete means that the changes between Header.Taken and the time asked for aren't stored.
	Incomplete bool
	// Size is about that of a snapshot of the content.
	Size int64
	rows scratch.Buffer
}

// Warnings describes Damage and Incomplete.
func (r *Result) Warnings() (all []string) {
	for _, err := range r.Damage {
		all = append(all, fmt.Sprintf("%v; this moment was restored without it", err))
	}
	if r.Incomplete {
		all = append(all, "not every moment of that time is kept; the nearest earlier one is "+catalog.Format(r.Header.Taken))
	}
	return all
}

// DataTime returns how old the data is. That may be before Header.Taken, which a restore or a recovery
// renews.
func (r *Result) DataTime() time.Time { return r.Catalog.DataTime(r.Base.History, r.Header.Taken) }

// Close discards the data.
func (r *Result) Close() { r.rows.Close() }

// Build downloads and verifies all that the moment needs. If an object is missing or damaged, it
// uses others where it can. Otherwise the error names the object and the last moment before it,
// and archive.IsLost is true.
func Build(ctx context.Context, a *archive.Archive, o Options) (r *Result, err error) {
	var c catalog.Catalog
	for i := range listings {
		listed, listErr := a.List(ctx)
		if listErr != nil {
			return nil, listErr
		}
		if listed = listed.ByTime(); i > 0 && slices.Equal(listed, c) {
			break
		}
		c = listed
		if r, err = buildFrom(ctx, a, c, o); !errors.Is(err, archive.ErrMissing) {
			break
		}
	}
	if archive.IsLost(err) && errors.Is(a.CheckKey(ctx, c), archive.ErrWrongKey) {
		return nil, archive.ErrWrongKey
	}
	return r, err
}

func buildFrom(ctx context.Context, a *archive.Archive, c catalog.Catalog, o Options) (*Result, error) {
	// Without these, an older history would silently take the place of one that has lost its snapshot.
	missing, err := MissingSnapshots(ctx, a, c)
	if err != nil {
		return nil, err
	}
	bases, err := slices.Concat(c, missing).Bases(o.Moment)
	if err != nil {
		return nil, err
	}
	var damage []error
	for _, base := range bases {
		b := &builder{
			Options: o, archive: a, history: c.In(base.History), leases: map[int64]snapshot.Lease{},
			overlay: overlay{dir: a.TempDir, limit: cmp.Or(o.runBytes, runBytes), recent: map[string]changes.Record{}},
			result:  &Result{Catalog: c, Base: base, Damage: damage, rows: scratch.Buffer{Dir: a.TempDir}},
		}
		baseLost, err := b.build(ctx, bases[0].Through)
		if b.overlay.close(); err == nil {
			return b.result, nil
		}
		b.result.Close()
		if damage = append(damage, err); !baseLost {
			return nil, errors.Join(damage...)
		}
	}
	return nil, fmt.Errorf("%w\nThis history has no earlier snapshot: see shimctl backup list for other moments",
		errors.Join(damage...))
}

// builder is one attempt, from one snapshot.
type builder struct {
	Options
	archive *archive.Archive
	history catalog.Catalog
	overlay overlay
	// follow, if set, gets the changes instead of the overlay.
	follow func(Change)
	leases map[int64]snapshot.Lease
	// revision is the last complete one in the overlay, and time its time. begun may be incomplete.
	revision, begun int64
	time            time.Time
	done, total     int64
	result          *Result
}

// build fails unless it reaches atLeast, the revision of the snapshot that it stands in for.
func (b *builder) build(ctx context.Context, atLeast int64) (baseLost bool, err error) {
	base := b.result.Base
	b.revision, b.time = base.Through, base.Time
	b.total = base.Size + b.history.Following(base.Through).Until(b.Time).Size()
	if err := b.readChanges(ctx, atLeast); archive.IsLost(err) {
		return false, fmt.Errorf("%w\nEverything up to %s can be restored: use --revision %d",
			err, catalog.Format(b.time), b.revision)
	} else if err != nil {
		return false, err
	}
	if err := b.readSnapshot(ctx); err != nil {
		return archive.IsLost(err), err
	}
	return false, b.readConfig(ctx)
}

func (b *builder) report(current *archive.Object) {
	if b.Progress != nil {
		b.Progress(min(b.done+current.Downloaded, b.total), b.total)
	}
}

func (b *builder) wants(key string) bool { return b.Wants == nil || b.Wants(key) }

// readSnapshot applies the overlay to the snapshot, and stores the result.
func (b *builder) readSnapshot(ctx context.Context) error {
	object, err := b.archive.Open(ctx, b.result.Base)
	if err != nil {
		return err
	}
	defer object.Close()
	in, err := snapshot.NewReader(object)
	if err != nil {
		return err
	}
	rows, err := b.overlay.onto(func() (changes.Record, error) {
		for b.report(object); ; {
			switch rec, err := in.Next(); {
			case err != nil:
				return changes.Record{}, err
			case rec.Lease != nil:
				b.leases[rec.Lease.ID] = cmp.Or(b.leases[rec.Lease.ID], *rec.Lease)
			case b.wants(rec.Row.Key):
				return changes.Record{Kind: changes.Put, Row: *rec.Row}, nil
			}
		}
	})
	if err != nil {
		return err
	}
	r := b.result
	r.Header = in.Header()
	r.Header.Revision, r.Header.Taken, r.Header.Keys = b.revision, b.time, 0
	return b.store(rows)
}

func (b *builder) store(rows sorted) error {
	r := b.result
	for encoded := []byte(nil); ; {
		rec, err := rows()
		if err == io.EOF {
			break
		} else if err != nil {
			return err
		}
		if rec.Kind == changes.Delete {
			continue
		}
		if id := rec.Row.Lease; id != 0 {
			b.leases[id] = cmp.Or(b.leases[id], fresh(id, unknownTTL))
		}
		encoded = rec.Append(encoded[:0])
		if _, err := r.rows.Write(encoded); err != nil {
			return err
		}
		r.Header.Keys++
		r.Size += int64(len(encoded))
	}
	for _, id := range slices.Sorted(maps.Keys(b.leases)) {
		r.Leases = append(r.Leases, b.leases[id])
	}
	r.Header.Leases, r.Rows = int64(len(r.Leases)), r.eachRow
	return nil
}

// fresh returns a lease that has just been renewed. Renewals aren't recorded, and a lease must not
// expire early.
func fresh(id, ttl int64) snapshot.Lease {
	return snapshot.Lease{ID: id, TTL: ttl, Remaining: time.Duration(ttl) * time.Second}
}

func (r *Result) eachRow(ctx context.Context, yield func(snapshot.Row) error) error {
	stored, err := r.rows.Reader()
	for in := changes.NewReader(stored); err == nil; {
		var rec changes.Record
		if rec, err = in.Next(); err == io.EOF {
			return nil
		}
		if err = cmp.Or(err, ctx.Err()); err == nil {
			err = yield(rec.Row)
		}
	}
	return err
}

// readConfig reads the configuration of that time, or the nearest one that is intact.
func (b *builder) readConfig(ctx context.Context) error {
	r, at := b.result, b.Time
	if b.Revision != 0 {
		at = b.time
	}
	for left := r.Catalog; ; {
		e, ok := left.ConfigAt(r.Base.History, at)
		if !ok {
			return nil
		}
		config, err := b.archive.ReadConfig(ctx, e)
		if archive.IsLost(err) {
			r.Damage, left = append(r.Damage, err), left.Where(func(other catalog.Entry) bool { return other != e })
			continue
		} else if err != nil {
			return err
		}
		r.Config = config
		if e.History == r.Base.History && e.Time.After(r.Base.Time) && (at.IsZero() || !e.Time.After(at)) {
			r.Header.Access = config.Access
		}
		return nil
	}
}
