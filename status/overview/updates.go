package overview

import (
	"slices"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// updates describes the last rolling restart and the update window. It has no text if there are none.
func (v view) updates() Cell {
	state := Good
	var sentences []string
	for _, c := range v.Report {
		if healthcode.Lookup(c.Code).Unit != healthcode.RestartUnit || c.Status == health.Unknown {
			continue
		}

		lines := []string{c.Summary}
		if c.Fails() {
			state = Warn
		} else {
			lines = append(lines, c.Details...)
		}
		for _, line := range lines {
			if line != "" && !slices.Contains(sentences, line) {
				sentences = append(sentences, line)
			}
		}
	}

	if len(sentences) == 0 {
		state = Unused
	}
	return Cell{state, strings.Join(sentences, " ")}
}
