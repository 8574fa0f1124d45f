package monitor

import (
	"fmt"
	"io"
	"strings"
)

// Type is a Prometheus metric type.
type Type string

const (
	Gauge     Type = "gauge"
	Counter   Type = "counter"
	Histogram Type = "histogram"
)

// Metric documents one metric.
type Metric struct {
	// Name ends in the base unit, if there is one, and a counter's in _total.
	Name string
	Type Type
	// Help says what the value means.
	Help   string
	Labels []string
	// Source says when or where the metric exists; "": always.
	Source string
}

// WriteTable writes the metrics as a Markdown table.
func WriteTable(w io.Writer, metrics []Metric) {
	fmt.Fprintln(w, "| metric | type | labels | meaning |")
	fmt.Fprintln(w, "|---|---|---|---|")
	for _, m := range metrics {
		labels := ""
		if len(m.Labels) > 0 {
			labels = "`" + strings.Join(m.Labels, "`, `") + "`"
		}
		help := strings.ReplaceAll(m.Help, "|", `\|`)
		if m.Source != "" {
			help += ". *" + m.Source + "*"
		}
		fmt.Fprintf(w, "| `%s` | %s | %s | %s |\n", m.Name, m.Type, labels, help)
	}
}
