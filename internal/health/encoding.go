package health

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode"

	"kineshim/internal/cli/abridge"
)

// These limit what another member can add to a report.
const maxConditions, maxLines, maxLineBytes, maxApplications = 200, 10, 1000, 100

// MaxUpdates limits Condition.Updates.
const MaxUpdates = 100

// Encode returns what a member tells the others: its own observations. What it has from them counts as
// unknown, so that no result can circulate.
func (r Report) Encode(self string) []byte {
	own := make(Report, len(r))
	for i, c := range r {
		c.Applications = c.Applications[:min(len(c.Applications), maxApplications)]
		if own[i] = c; c.Observer != self {
			own[i] = Condition{Code: c.Code, Subject: c.Subject, Status: Unknown, Impact: c.Impact}
		}
	}
	b, _ := json.Marshal(own) // it fails only for a time after the year 9999, and the report is then unknown
	return b
}

// Decode reads another member's report, and sanitizes it.
func Decode(b []byte) (r Report, err error) {
	if err := json.Unmarshal(b, &r); err != nil {
		return nil, err
	}
	return r.Sanitized(), nil
}

// Sanitized returns a report of limited length, whose texts are single lines of limited length.
func (r Report) Sanitized() Report {
	r = slices.Clone(r[:min(len(r), maxConditions)])
	for i, c := range r {
		c.Code, c.Subject, c.Impact = Code(oneLine(string(c.Code))), oneLine(c.Subject), Impact(oneLine(string(c.Impact)))
		c.Summary, c.CallsFrom = oneLine(c.Summary), oneLine(c.CallsFrom)
		c.Details, c.Remedy = shownLines(c.Details), shownLines(c.Remedy)
		c.Applications = oneLineEach(c.Applications, maxApplications)
		c.Defers, c.Runs = oneLineEach(c.Defers, maxLines), oneLineEach(c.Runs, maxLines)
		c.Suspends = c.Suspends[:min(len(c.Suspends), maxConditions)] // they are only compared, never shown
		c.Updates = oneLineEach(c.Updates, MaxUpdates)
		c.Restores = slices.Clone(c.Restores[:min(len(c.Restores), MaxRestores)])
		for j := range c.Restores {
			c.Restores[j].Claim = oneLine(c.Restores[j].Claim)
		}
		c.Recoveries = slices.Clone(c.Recoveries[:min(len(c.Recoveries), maxApplications)])
		for j, one := range c.Recoveries {
			c.Recoveries[j] = Recovery{oneLine(one.Application), oneLine(one.Obstacle), one.AfterReboot, oneLine(one.Remark)}
		}
		r[i] = c
	}
	return r
}

// shownLines is oneLineEach for a list that people read.
func shownLines(lines []string) []string { return oneLineEach(abridge.List(lines, maxLines), maxLines) }

func oneLineEach(lines []string, limit int) (clean []string) {
	for _, line := range lines[:min(len(lines), limit)] {
		clean = append(clean, oneLine(line))
	}
	return clean
}

func oneLine(s string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsGraphic(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(s[:min(len(s), maxLineBytes)], ""))
}
