package monitor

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
