package monitor

import "time"

// AlarmChannel is the delivery record of one of a member's alarm channels.
type AlarmChannel struct {
	// Name identifies it in the configuration, such as "webhooks.0".
	Name string
	// LastFailure is zero unless the last delivery failed.
	LastFailure time.Time
	// Failures counts failed deliveries since the process started.
	Failures uint64
}

// AlarmMetric is a metric with a value for each alarm channel.
type AlarmMetric struct {
	Metric
	read func(AlarmChannel) (v float64, known bool)
}

// Emit calls emit with each channel's value and label.
func (m AlarmMetric) Emit(channels []AlarmChannel, emit func(v float64, labels ...string)) {
	for _, c := range channels {
		if v, known := m.read(c); known {
			emit(v, c.Name)
		}
	}
}

// AlarmMetrics returns the metrics that data nodes and witnesses share, with the program's prefix.
func AlarmMetrics(prefix string) []AlarmMetric {
	metric := func(name string, t Type, help, source string) Metric {
		return Metric{Name: prefix + name, Type: t, Help: help, Labels: []string{"channel"}, Source: source}
	}
	const always = "for each channel in `alarms`"
	return []AlarmMetric{
		{metric("_alarm_delivery_failing", Gauge, "1 if the last alarm or heartbeat on this channel failed", always),
			func(c AlarmChannel) (float64, bool) { return BoolValue(!c.LastFailure.IsZero()), true }},
		{metric("_alarm_delivery_failures_total", Counter, "failed deliveries, including retries", always),
			func(c AlarmChannel) (float64, bool) { return float64(c.Failures), true }},
		{metric("_alarm_delivery_last_failure_timestamp_seconds", Gauge, "the last failed delivery, as Unix time",
			"while the channel is failing"),
			func(c AlarmChannel) (float64, bool) { return float64(c.LastFailure.Unix()), !c.LastFailure.IsZero() }},
	}
}
