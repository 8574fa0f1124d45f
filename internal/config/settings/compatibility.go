package settings

import (
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/config"
	"kineshim/internal/record"
)

// These are the values of message.Format, named after the release that introduced them.
const (
	// Format050 has added forms of the applications, and message.Provided.
	Format050 = 1
	// Format080 has added forms of the applications.
	Format080 = 2

	format = Format080
)

// Form is something in the applications that only servers with that format, or a later one, can read.
type Form struct {
	Name   string
	Format int
}

func (s *Server) newestForm(in Snapshot) Form {
	if s.NewestForm == nil || !in.Has(config.ApplicationsSection) {
		return Form{}
	}
	return s.NewestForm(in)
}

// newForm returns what a server of that format can't read in the settings; "" if there is nothing.
func (s *Server) newForm(in Snapshot, theirFormat int) string {
	if theirFormat >= format {
		return ""
	}
	if form := s.newestForm(in); form.Format > theirFormat {
		return form.Name
	}
	return ""
}

// checkSupported refuses a proposal unless the other server is known to read it. If that is unreachable, it is
// enough that the settings have needed its upgrade before.
func (s *Server) checkSupported(proposal map[string]section, other record.Member, restored bool) error {
	if _, changes := proposal[config.ApplicationsSection]; !changes {
		return nil
	}
	stored := s.Store.Snapshot()
	p := s.peer(other)
	proposed := stored.with(proposal)
	form := s.newForm(proposed, p.format)
	switch {
	case form == "":
		return nil
	case p.err == nil || p.tooOld():
		return fmt.Errorf("the version on %s doesn't support %s: upgrade it first", other.Name, form)
	case restored || s.newestForm(stored).Format >= s.newestForm(proposed).Format:
		return nil
	default:
		return fmt.Errorf("%s is unreachable, and its version may not support %s: start or replace it first",
			other.Name, form)
	}
}

// sectionsFor returns the sections that the sender of a message lacks, and can read. With a new form, an older
// server would drop all its databases, or fail to start.
func (s *Server) sectionsFor(theirs message, ours Snapshot) map[string]section {
	all := ours.newerThan(theirs.Versions)
	if s.newForm(ours, theirs.Format) != "" {
		delete(all, config.ApplicationsSection)
	}
	return all
}

// lacking returns a warning if a server lacks settings that the one called other provides.
func lacking(have, provided []string, other string) []string {
	missing := slices.DeleteFunc(slices.Clone(provided), func(item string) bool { return slices.Contains(have, item) })
	if len(missing) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("lacks settings that applications need after a failover (%s): copy them from the "+
		"configuration file of %s, and restart kineshim", strings.Join(missing, "; "), other)}
}
