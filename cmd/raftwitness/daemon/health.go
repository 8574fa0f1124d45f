package daemon

import (
	"sync"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/status/collector"
	"kineshim/status/members"
	"kineshim/status/statuspage"
	"kineshim/status/witnesschecks"
)

// sharedReportAge is how long a shared witness reuses a report. It limits what pages, metrics and alarms
// cost the process that votes, however many of them ask.
const sharedReportAge = time.Second

// observation is a health report with its time.
type observation struct {
	at     time.Time
	report health.Report
	// line returns the site's line on the page, without its name.
	line func() statuspage.Site
}

// report returns the witness's health report about a cluster. It doesn't block.
func (w *witness) report(v *voter) health.Report { return w.observe(v).report }

func (w *witness) observe(v *voter) *observation {
	if last := v.observed.Load(); last != nil && w.shared.Load() && time.Since(last.at) < sharedReportAge {
		return last
	}

	o := &observation{at: time.Now(), report: w.collect(v)}
	o.line = sync.OnceValue(func() statuspage.Site {
		line := statuspage.Site{ID: v.cluster}
		line.Show(o.report, facts(v.record(), w.self(v), o.at))
		return line
	})
	v.observed.Store(o)
	return o
}

func (w *witness) collect(v *voter) health.Report {
	self := w.self(v)
	if err := v.err(); err != nil {
		excluded := witnesschecks.Excluded(self, observed.WitnessOutOfCluster{Reason: err.Error()})
		return (&collector.Collector{Self: self}).Collect(time.Now(), excluded, []collector.Member{{Name: self}})
	}

	rec, _ := v.node.Record()
	others, reports, asked := v.health.Others()
	own := []health.Condition{
		w.disk.Condition(self),
		witnesschecks.Certificate(self, v.node.Certificates()[self], time.Now()),
		members.Listening(self, w.hosts.Absent(), nil),
	}
	if warnings, _ := v.settings.Warnings(); len(warnings) > 0 { // only the servers know whether it has the current ones
		own = append(own, health.Fail(healthcode.SettingsUnapplied, self, observed.UnappliedSettings{Warnings: warnings}))
	}
	if s := v.node.Status(); s.Void != "" {
		own = append(own, witnesschecks.Excluded(self, observed.WitnessOutOfCluster{Void: true, Reason: s.Void})...)
	} else if asked {
		own = append(own, witnesschecks.Inferred(rec, s, self, others, reports, v.node.DialFailures())...)
	}
	return v.health.Report(own, append(v.alarms.Failures(), v.hostAlarms.Failures()...))
}
