package words

import (
	"fmt"

	"kineshim/internal/health"
)

// keyword begins the summary of an outage. The manual documents the capitals, and scripts search for them.
// A view that has them in its headline shows the plain form below it.
type keyword struct{ capitals, plain string }

var (
	datastoreUnavailable = keyword{"DATASTORE UNAVAILABLE", "The datastore is unavailable"}
	writesAreStalled     = keyword{"WRITES ARE STALLED", "Writes are stalled"}
	siteUnreachable      = keyword{"SITE UNREACHABLE", "The site is unreachable"}
	applicationsAreDown  = keyword{"APPLICATIONS ARE DOWN", "Applications are down"}
)

// say sets the summary and the effect to the keyword, directly followed by the rest of the sentence.
func (k keyword) say(c health.Condition, format string, args ...any) health.Condition {
	rest := fmt.Sprintf(format, args...)
	c.Summary, c.Effect = k.capitals+rest, k.plain+rest
	return c
}
