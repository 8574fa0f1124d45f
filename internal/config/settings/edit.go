package settings

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kineshim/internal/config"
)

// Edit is a Change whose effects an operator can't see from the request, since it replaces whole sections.
type Edit struct {
	Change
	// File is this node's configuration file, which is in effect for the sections that aren't set.
	File config.Node
	// DryRun only validates the change.
	DryRun bool
	// Guarded refuses the change if it removes anything but Accepted, which is from an earlier Result.
	Guarded  bool
	Accepted []string
}

// Result is what an Edit has done, or would do.
type Result struct {
	// Changed are the sections that differ, and Members the outcome per member.
	Changed, Members []string
	// Removed names each database, alarm channel and address that is no longer in effect.
	Removed []string
}

// Edit is like Change, but keeps the databases that namespaces own, and finds what the change removes.
func (s *Server) Edit(ctx context.Context, e Edit) (r Result, err error) {
	s.changing.Lock()
	defer s.changing.Unlock()
	others := s.sync(ctx, true)
	before := s.Store.Snapshot()

	e.conditional = e.Guarded // the other server may add something before the commit
	proposal, err := s.proposalFor(e.Change, before)
	if err != nil {
		return r, unchanged(err)
	}
	kept, err := before.keepOwned(proposal, e.Undo)
	if err != nil {
		return r, unchanged(err)
	}
	r.Removed = before.removals(proposal, e.File, others)
	if e.DryRun {
		r.Changed = slices.Sorted(maps.Keys(proposal))
		return r, s.validate(ctx, proposal)
	}

	if unexpected := without(r.Removed, e.Accepted); e.Guarded && len(unexpected) > 0 {
		return r, unchanged(fmt.Errorf("the settings have changed meanwhile, and this would also remove %s: "+
			"run the command again", strings.Join(unexpected, ", ")))
	}
	r.Changed, r.Members, err = s.carryOut(ctx, e.Change, proposal, before, others)
	if len(kept) > 0 {
		r.Members = append(r.Members, "kept the databases that namespaces own, which only shimctl database drop "+
			"removes: "+strings.Join(kept, ", "))
	}
	return r, err
}

// validate is submit without the commit.
func (s *Server) validate(ctx context.Context, proposal map[string]section) error {
	if len(proposal) == 0 {
		return nil
	}
	if err := s.check(ctx, proposal); err != nil {
		return unchanged(err)
	}
	_, primary := s.Primary()
	_, err := s.proposeToOther(ctx, message{Proposal: proposal}, primary, false)
	return err
}

func without(all, except []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(item string) bool { return slices.Contains(except, item) })
}
