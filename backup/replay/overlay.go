package replay

import (
	"io"
	"maps"
	"slices"

	"kineshim/backup/changes"
	"kineshim/backup/scratch"
)

const (
	// runBytes limits the changes in memory.
	runBytes = 8 << 20
	// recordBytes is what a record takes in a map, besides its key and value.
	recordBytes = 250
)

// sorted returns puts and deletions by ascending key, and then io.EOF.
type sorted func() (changes.Record, error)

// overlay has the last change of each key. It is an external sort: when the changes in memory reach
// the limit, they are written to a file, in order.
type overlay struct {
	dir    string
	limit  int
	runs   []*scratch.Buffer // the oldest first
	recent map[string]changes.Record
	bytes  int
}

func (o *overlay) add(r changes.Record) error {
	size := func(r changes.Record) int { return recordBytes + 2*len(r.Row.Key) + len(r.Row.Value) }
	if old, ok := o.recent[r.Row.Key]; ok {
		o.bytes -= size(old)
	}
	o.recent[r.Row.Key] = r
	if o.bytes += size(r); o.bytes < o.limit {
		return nil
	}
	if err := o.endRun(); err != nil {
		return err
	}
	return o.runs[len(o.runs)-1].Spill()
}

func (o *overlay) endRun() error {
	run := &scratch.Buffer{Dir: o.dir}
	o.runs = append(o.runs, run)
	var encoded []byte
	for _, key := range slices.Sorted(maps.Keys(o.recent)) {
		encoded = o.recent[key].Append(encoded[:0])
		if _, err := run.Write(encoded); err != nil {
			return err
		}
	}
	clear(o.recent)
	o.bytes = 0
	return nil
}

// onto returns base with the changes applied. Deletions are included.
func (o *overlay) onto(base sorted) (sorted, error) {
	if err := o.endRun(); err != nil {
		return nil, err
	}
	layers := []sorted{base}
	for _, run := range o.runs {
		r, err := run.Reader()
		if err != nil {
			return nil, err
		}
		layers = append(layers, changes.NewReader(r).Next)
	}
	return merge(layers), nil
}

func (o *overlay) close() {
	for _, run := range o.runs {
		run.Close()
	}
}

// merge returns each key's record from the last layer that has it.
func merge(layers []sorted) sorted {
	if len(layers) == 1 {
		return layers[0]
	}
	older, newer := cursor{next: merge(layers[:len(layers)/2])}, cursor{next: merge(layers[len(layers)/2:])}
	return func() (changes.Record, error) {
		for _, c := range []*cursor{&older, &newer} {
			if err := c.fill(); err != nil {
				return changes.Record{}, err
			}
		}
		switch {
		case older.ended && newer.ended:
			return changes.Record{}, io.EOF
		case newer.ended || !older.ended && older.head.Row.Key < newer.head.Row.Key:
			older.full = false
			return older.head, nil
		case !older.ended && older.head.Row.Key == newer.head.Row.Key:
			older.full = false
		}
		newer.full = false
		return newer.head, nil
	}
}

// cursor looks one record ahead.
type cursor struct {
	next        sorted
	head        changes.Record
	full, ended bool
}

func (c *cursor) fill() (err error) {
	if c.full || c.ended {
		return nil
	}
	if c.head, err = c.next(); err == io.EOF {
		c.ended = true
		return nil
	}
	c.full = true
	return err
}
