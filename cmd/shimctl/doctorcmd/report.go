package doctorcmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// Display is how a report is printed.
type Display struct {
	Format command.Format
	// Wide adds the checks that passed or were skipped to the table.
	Wide bool
}

// document is the output of -o json. Its keys are released.
type document struct {
	Node     string  `json:"node"`
	Cluster  string  `json:"cluster"`
	Other    string  `json:"other"`
	Failed   bool    `json:"failed"`
	Findings []entry `json:"findings"`
}

type entry struct {
	Check   string        `json:"check"`
	Level   finding.Level `json:"level"`
	Found   string        `json:"found"`
	Do      []string      `json:"do,omitempty"`
	Code    health.Code   `json:"code,omitempty"`
	Skipped bool          `json:"skipped,omitempty"`
}

func documentOf(r finding.Report) document {
	d := document{Node: r.Node, Cluster: r.Cluster, Other: r.Other, Failed: r.Failed()}
	for _, c := range r.Findings {
		level := finding.LevelOf(c)
		d.Findings = append(d.Findings,
			entry{c.Get(finding.Check), level, finding.Text(c), c.Remedy, c.Code, level == finding.Skip})
	}
	return d
}

// ShowReport prints the report. The returned error has the exit code.
func ShowReport(out io.Writer, r finding.Report, display Display) error {
	text := renderReport(r, display.Wide)
	if display.Format == command.JSON {
		b, err := json.MarshalIndent(documentOf(r), "", "  ")
		if err != nil {
			return err
		}
		text = string(b) + "\n"
	}
	if _, err := io.WriteString(out, text); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	if r.Failed() {
		return &exitcode.Error{Code: exitcode.Failed}
	}
	return nil
}

// renderReport returns the report as text: a line for each problem, followed by what to do and its code.
// The worst come last, where they stay on the screen.
func renderReport(r finding.Report, wide bool) string {
	shown := slices.DeleteFunc(documentOf(r).Findings, func(f entry) bool { return f.Level < finding.Warn && !wide })
	slices.SortStableFunc(shown, func(a, b entry) int { return cmp.Compare(a.Level, b.Level) })

	var b strings.Builder
	widest := 0
	for _, f := range shown {
		widest = max(widest, len(f.Check))
	}
	in := strings.Repeat(" ", len("FAIL  ")+widest+2)

	for _, f := range shown {
		fmt.Fprintf(&b, "%-4s  %-*s  %s\n", f.Level, widest, f.Check, strings.ReplaceAll(f.Found, "\n", "\n"+in))
		label := "do: "
		for _, do := range f.Do {
			fmt.Fprintf(&b, "%s%s%s\n", in, label, do)
			label = "    "
		}
		if f.Code != "" {
			fmt.Fprintf(&b, "%scode: %s\n", in, f.Code)
		}
	}

	if len(shown) > 0 {
		b.WriteString("\n")
	}
	if len(shown) < len(r.Findings) {
		b.WriteString("To list the checks that passed or were skipped, add --wide.\n")
	}
	if codes := explainedCodes(r); len(codes) > 0 {
		b.WriteString("To learn more: shimctl explain " + strings.Join(codes, " ") + "\n")
	}
	b.WriteString(verdict(r) + "\n")
	return b.String()
}

// explainedCodes returns the findings' codes, except for those of a newer release, which explain doesn't know.
func explainedCodes(r finding.Report) (codes []string) {
	for _, f := range r.Findings {
		if healthcode.IsKnown(f.Code) {
			codes = append(codes, string(f.Code))
		}
	}

	slices.Sort(codes)
	return slices.Compact(codes)
}

// verdict returns the last line.
func verdict(r finding.Report) string {
	who := cmp.Or(r.Node, "this machine")
	if r.Cluster != "" {
		who += " of cluster " + r.Cluster
	}

	counts := fmt.Sprintf("%s: failed: %d, warnings: %d, ok: %d, skipped: %d.",
		who, r.Count(finding.Fail), r.Count(finding.Warn), r.Count(finding.OK), r.Count(finding.Skip))
	if r.Other == "" {
		return counts
	}
	return fmt.Sprintf("%s Run it on %s, too: its ports, disk and connections can only be checked there.", counts, r.Other)
}
