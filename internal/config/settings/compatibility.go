package settings

import (
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/config"
	"kineshim/internal/record"
)

// format is this version's message.Format. 0.7.0 sends 1, and can't read some forms of the applications.
const format = 2

// newForm returns what a server of that format can't read in the settings; "" if there is nothing.
func (s *Server) newForm(in Snapshot, theirFormat int) string {
	if theirFormat >= format || s.NewForm == nil || !in.Has(config.ApplicationsSection) {
		return ""
	}
	return s.NewForm(in)
}

// checkSupported refuses a proposal unless the other server is known to read it. If that is unreachable, it is
// enough that the settings have needed its upgrade before.
func (s *Server) checkSupported(proposal map[string]section, other record.Member, restored bool) error {
	if _, changes := proposal[config.ApplicationsSection]; !changes {
		return nil
	}
	stored := s.Store.Snapshot()
	p := s.peer(other)
	form := s.newForm(stored.with(proposal), p.format)
	switch {
	case form == "":
		return nil
	case p.err == nil:
		return fmt.Errorf("the version on %s doesn't support %s: upgrade it first", other.Name, form)
	case restored || s.newForm(stored, p.format) != "":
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
