package terminal

import (
	"fmt"
	"math"
	"strings"

	"kineshim/internal/cli/abridge"
	"kineshim/status/overview"
)

// maxNamed limits the applications that a plan names on the short screen.
const maxNamed = 4

// Shortens reports whether Overview writes only what is down and what to do. Callers then add nothing.
func (t *Text) Shortens(o overview.Overview) bool { return o.State == overview.Bad && !t.Wide }

// shortOutage aims at one screen of 24 lines. It never shortens a step, which may have a precondition.
func (t *Text) shortOutage(o overview.Overview) {
	others := len(o.Notices)
	for _, c := range o.Causes {
		if c.State != overview.Bad && !c.MayObstruct {
			others++
			continue
		}

		t.WriteString("\n")
		t.Lines("", c.Summary)
		t.Lines("  do:   ", c.Do...)
		if len(c.Do) == 0 && len(o.Plans) == 0 {
			t.Lines("  why:  ", c.Details...)
		}
		t.Lines("  code: ", strings.Join(c.Codes, ", "))
	}

	t.plans(o.Plans, maxNamed)

	t.WriteString("\n")
	t.Lines("", o.Failover.Text)
	if others > 0 {
		t.Lines("", fmt.Sprintf("Lesser problems that aren't shown: %d.", others))
	}

	seenBy := ""
	if t.SeenBy != "" {
		seenBy = "As seen by " + t.SeenBy + ". "
	}
	t.Lines("", seenBy+"If this doesn't help, --wide has reasons and last resorts.")
}

// causes writes the problems in full, and the applications' plans.
func (t *Text) causes(o overview.Overview) {
	// The causes' last resorts follow those of the plans: volumes are restored before their server is replaced.
	var fallbacks []string
	for _, p := range o.Plans {
		fallbacks = append(fallbacks, p.Fallbacks...)
	}
	for _, c := range o.Causes {
		if len(o.Plans) > 0 && c.State == overview.Bad {
			fallbacks = append(fallbacks, c.Fallbacks...)
			c.Fallbacks = nil
		}
		t.WriteString("\n")
		t.Cause("", c)
	}

	t.Plans(o.Plans)
	if len(fallbacks) > 0 {
		t.WriteString("\n")
		t.Lines("", "If that doesn't help:")
		t.Lines("  do:   ", fallbacks...)
	}
}

// Plans writes what happens to the applications that are down, and what to do.
func (t *Text) Plans(all []overview.Plan) { t.plans(all, math.MaxInt) }

// plans names at most limit applications of each.
func (t *Text) plans(all []overview.Plan, limit int) {
	if len(all) > 0 {
		t.WriteString("\n")
	}
	for _, p := range all {
		t.Lines("", strings.Join(abridge.List(p.Applications, limit), ", ")+": "+p.Fate)
		t.Lines("  do:   ", p.Do...)
	}
}
