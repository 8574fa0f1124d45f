package monitor

import "kineshim/internal/health"

// ConditionMetric returns the gauge of a member's health report, with the program's prefix.
func ConditionMetric(prefix string) Metric {
	return Metric{
		Name: prefix + "_condition", Type: Gauge, Labels: []string{"code", "subject", "impact"},
		Help: "the result of a health check: 0 OK, 1 failing, 2 unknown. The subject is a member, or empty for the cluster",
	}
}

// EmitConditions calls emit with each condition's value and labels.
func EmitConditions(r health.Report, emit func(v float64, labels ...string)) {
	for _, c := range r {
		v := 2.0
		if c.Status == health.OK || c.Fails() {
			v = BoolValue(c.Fails())
		}
		emit(v, string(c.Code), c.Subject, string(c.Impact))
	}
}
