package undelete

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/replay"
	"kineshim/kineshim/snapshot"
)

// maxPause is the longest time between two steps of one deletion, such as helm uninstall and kubectl
// delete namespace. It exceeds Helm's timeout of five minutes.
const maxPause = 15 * time.Minute

// Deletion is a series of deleted objects, between which nothing was created or changed.
type Deletion struct {
	// Before is the last moment that has all of them.
	Before catalog.Moment

	began, last time.Time
	// inGap means that the backup has no moments between Before and began.
	inGap   bool
	objects int
	// first names the first thing that an operator would miss, and is "" without any.
	first     string
	namespace bool
}

func (d *Deletion) String() string {
	when, what := "at", d.first
	if d.inGap {
		when = "before"
	}
	if d.namespace && what != theNamespace {
		what += ", and then " + theNamespace
	}
	if d.objects > 1 {
		what += fmt.Sprintf(" (%d objects in all)", d.objects)
	}
	return fmt.Sprintf("%s %s: %s", when, d.began.Local().Format(time.DateTime+" -0700"), what)
}

const theNamespace = "the namespace"

// Find returns the target's deletions in the last period of a history that has any, the oldest first.
// Of o.Moment, it uses only the choice of that history.
func Find(ctx context.Context, a *archive.Archive, t Target, o replay.Options) ([]*Deletion, error) {
	c, err := a.List(ctx)
	if err != nil {
		return nil, err
	}
	bases, err := c.Bases(o.Moment)
	if err != nil {
		return nil, err
	}
	history := bases[0].History
	o.Wants = t.watches

	var later map[string]instance
	var laterTime time.Time
	for _, span := range slices.Backward(c.In(history).Spans()) {
		o.Moment = catalog.Moment{History: string(history), Revision: span.First.Through}
		first, err := t.instances(ctx, a, o)
		if err != nil {
			return nil, fmt.Errorf("search for the deletion (--at skips that): %w", err)
		}

		w := &watcher{target: t, history: history, present: maps.Clone(first)}
		if err := replay.Follow(ctx, a, c, span, o, w.observe); err != nil {
			return nil, fmt.Errorf("search for the deletion (--at skips that): %w", err)
		}
		if later != nil {
			w.crossGap(later, replay.Change{Time: laterTime, Before: span.Last.Through})
		}

		if found := slices.DeleteFunc(w.deletions, func(d *Deletion) bool { return d.first == "" }); len(found) > 0 {
			return found, nil
		}
		later, laterTime = first, span.First.Time
	}

	what := t.String()
	if t.named == nil {
		what += ", or of a workload or claim in it,"
	}
	return nil, fmt.Errorf("the backup has no deletion of %s since %s. Check the name: an object's is "+
		"KIND/NAMESPACE/NAME. Or choose a moment with --at. "+
		"For a deletion from before a restore, pass a --history from shimctl backup list", what, catalog.Format(laterTime))
}

// instance is what the search remembers of an object.
type instance struct {
	// uid and digest are zero if the object can't be read.
	uid    types.UID
	digest [sha256.Size]byte
	// leaving means that its deletion has begun.
	leaving bool
	// title is "" for an object whose deletion alone isn't the target's.
	title        string
	uninstalling bool
}

func (t Target) instances(ctx context.Context, a *archive.Archive, o replay.Options) (map[string]instance, error) {
	r, err := replay.Build(ctx, a, o)
	if err != nil {
		return nil, err
	}
	defer r.Close()

	all := map[string]instance{}
	return all, r.Rows(ctx, func(row snapshot.Row) error {
		if in, ok := t.instance(row); ok {
			all[row.Key] = in
		}
		return nil
	})
}

func (t Target) instance(row snapshot.Row) (in instance, watched bool) {
	o, ok := t.decode(row)
	if !ok {
		return in, false
	}
	named := t.named != nil && t.named.Names(o)
	whole := t.named == nil
	if !named && !t.isNamespace(o) && (!whole || !comesBack(o, nil)) {
		return in, false
	}

	name, status := release(o)
	in.uninstalling = status == "uninstalling"
	in.leaving = in.uninstalling || status == "uninstalled"
	switch {
	case whole && t.isNamespace(o):
		in.title = theNamespace
	case in.leaving:
		in.title = "the Helm release " + name
	case named || isClaim(o) || (slices.Contains(workloads, o.Builtin()) && o.Builtin() != "pods"):
		in.title = o.String()
	}

	if stored := o.Stored(); stored != nil {
		content, _ := json.Marshal(o.Clean().Object) // it has only JSON's types
		in.uid, in.digest = stored.GetUID(), sha256.Sum256(content)
		in.leaving = in.leaving || stored.GetDeletionTimestamp() != nil
	}
	return in, true
}

// watcher groups the changes of one period into deletions.
type watcher struct {
	target    Target
	history   catalog.History
	present   map[string]instance
	deletions []*Deletion
	// open is the last deletion, while more may belong to it.
	open *Deletion
}

func (w *watcher) observe(c replay.Change) {
	key := c.Row.Key
	old, existed := w.present[key]
	if c.Deleted {
		if existed && !old.leaving {
			w.removed(old, c)
		}
		delete(w.present, key)
		return
	}

	now, watched := w.target.instance(c.Row)
	switch {
	case !watched:
		delete(w.present, key)
		return
	case existed && now.leaving && !old.leaving:
		w.removed(now, c)
	case !now.leaving && (!existed || now.digest != old.digest):
		w.built()
	}
	w.present[key] = now
}

// built ends the open deletion. Otherwise, an upgrade that deletes something would be undone too.
func (w *watcher) built() {
	if w.open == nil || w.terminating() {
		return
	}
	for _, in := range w.present {
		if in.uninstalling { // its hooks create objects
			return
		}
	}
	w.open = nil
}

func (w *watcher) terminating() bool { return w.present[w.target.namespaceKey()].leaving }

func (w *watcher) removed(in instance, c replay.Change) {
	if w.terminating() && w.open == nil { // this deletion has begun in an earlier period
		return
	}

	if w.open == nil || (c.Time.Sub(w.open.last) > maxPause && !w.terminating()) {
		w.open = &Deletion{Before: catalog.Moment{History: string(w.history), Revision: c.Before}, began: c.Time}
		w.deletions = append(w.deletions, w.open)
	}
	d := w.open
	d.last = c.Time
	d.objects++
	d.namespace = d.namespace || in.title == theNamespace
	if d.first == "" {
		d.first = in.title
	}
}

// crossGap compares the end of the period with the beginning of the next one.
func (w *watcher) crossGap(later map[string]instance, c replay.Change) {
	known := len(w.deletions)
	for _, key := range slices.Sorted(maps.Keys(w.present)) {
		old := w.present[key]
		now, exists := later[key]
		gone := !exists || now.uid != old.uid || now.leaving || later[w.target.namespaceKey()].leaving
		if gone && !old.leaving {
			w.removed(old, c)
		}
	}
	for _, d := range w.deletions[known:] {
		d.inGap = true
	}
}
