package tablefiles

import (
	"fmt"

	"kineshim/internal/damage"
	"kineshim/internal/record"
)

// Kind is what is wrong with a relation. The names are stored.
type Kind string

const (
	// Unreadable means that a file is missing, or returns an I/O error.
	Unreadable Kind = "unreadable"
	// Invalid means that a page has the wrong checksum, layout or LSN.
	Invalid Kind = "invalid"
	// Lost means that a page that was in use is blank, or beyond the end of the file.
	Lost Kind = "lost"
	// Stale means that a heap page lacks a row that an index has seen later.
	Stale Kind = "stale"
	// Reverted means that a row's hint bits undo a committed change, as after a read with a damaged
	// commit log.
	Reverted Kind = "reverted"
	// Inconsistent means that an index or the visibility map contradicts the table, or itself.
	Inconsistent Kind = "inconsistent"
)

// Evidence locates a fault in its relation.
type Evidence struct {
	Kind  Kind
	Fork  int
	Block uint32
	Item  uint16
}

const evidenceFormat = "%s %d %d %d"

// Encode returns the stored form.
func (e Evidence) Encode() string {
	return fmt.Sprintf(evidenceFormat, e.Kind, e.Fork, e.Block, e.Item)
}

// ParseEvidence reverses Encode.
func ParseEvidence(s string) (e Evidence, ok bool) {
	_, err := fmt.Sscanf(s, evidenceFormat, &e.Kind, &e.Fork, &e.Block, &e.Item)
	return e, err == nil && e.Fork >= 0 && e.Fork < len(forkSuffixes)
}

// Fault is a symptom. Intact files can have one too, if their relation was created, truncated or
// dropped after the checkpoint.
type Fault struct {
	// File names the relation, as in Relation.File.
	File string
	Evidence
	what string
	// referrer points to a Lost page. It is zero if the page must exist for another reason.
	referrer referrer
}

// referrer is a settled page of an index or of a visibility map.
type referrer struct {
	file  string
	fork  int
	block uint32
	// redo is the position at which the page was settled.
	redo record.LSN
}

func (f Fault) Error() string { return f.what }
func (f Fault) Unwrap() error { return damage.ErrMismatch }

func fault(file string, e Evidence, format string, args ...any) Fault {
	return Fault{File: file, Evidence: e, what: fmt.Sprintf(format, args...)}
}

// LostPage returns the fault of a page that is known to have been written.
func LostPage(file string, block uint32) Fault {
	return fault(file, Evidence{Kind: Lost, Block: block}, "page %d of file %s is missing or all zeros", block, file)
}

func (c *check) addLost(file string, block uint32, by referrer) {
	f := LostPage(file, block)
	f.referrer = by
	f.referrer.redo = c.Redo
	c.add(f)
}

// StillLost reports whether a Lost fault also holds for the current Redo, which may have advanced
// since the Check began.
func (c *Checker) StillLost(f Fault) (bool, error) {
	lost, err := c.readPage(f.File, mainFork, f.Block)
	if err != nil {
		return false, err
	}
	if lost != nil && !lost.Blank() {
		return false, nil
	}

	// What an index pointed to at Redo stays true when its page is written again, as in any busy
	// table.
	by := f.referrer
	indexedAtRedo := by.fork == mainFork && by.redo == c.Redo
	if by.file == "" || indexedAtRedo {
		return true, nil
	}

	p, err := c.readPage(by.file, by.fork, by.block)
	if p == nil || p.Blank() || p.LSN() > by.redo {
		return false, err
	}
	return by.fork != visibilityFork || p.MarksVisible(f.Block), nil // clearing a bit leaves the LSN
}

// Disproves reports whether an earlier fault is gone, given a Result without faults. That alone
// isn't enough, because whatever pointed to a lost page may have been removed since.
func (c *Checker) Disproves(clean Result, file string, e Evidence) (bool, error) {
	switch e.Kind {
	case Unreadable:
		return true, nil
	case Inconsistent:
		return !clean.Skipped, nil
	}

	p, err := c.readPage(file, e.Fork, e.Block)
	if err != nil {
		return false, err
	}
	if p == nil || p.Blank() {
		// PostgreSQL itself resets invalid pages of the visibility map and the free space map.
		return e.Fork != mainFork, nil
	}

	valid := c.valid(p, e.Block)
	// Only a settled page has been compared with the indexes.
	compared := valid && p.LSN() <= c.Redo
	switch e.Kind {
	case Invalid:
		return valid, nil
	case Lost:
		return compared, nil
	case Stale:
		return compared && p.Indexable(int(e.Item)), nil
	case Reverted:
		return compared && p.HasRow(int(e.Item)), nil
	}
	return false, nil
}
