package proto

import (
	"time"

	"kineshim/internal/health"
)

// Conditions converts a report.
func Conditions(r health.Report) (all []*Condition) {
	for _, c := range r {
		m := &Condition{
			Code: string(c.Code), Subject: c.Subject, Status: string(c.Status), Impact: string(c.Impact),
			AgeMs: c.Age.Milliseconds(), Summary: c.Summary, Details: c.Details, Remedy: c.Remedy, Waiting: c.Waiting,
			Observer: c.Observer, ImpliedBy: string(c.ImpliedBy), Unsupported: c.Unsupported, Applications: c.Applications,
			Defers: c.Defers,
		}
		if !c.At.IsZero() {
			m.AtUnixMilli = c.At.UnixMilli()
		}
		for _, one := range c.Recoveries {
			m.Recoveries = append(m.Recoveries, &ApplicationRecovery{
				Application: one.Application, Obstacle: one.Obstacle, AfterReboot: one.AfterReboot, Remark: one.Remark,
			})
		}
		all = append(all, m)
	}
	return all
}

// ReportOf reverses Conditions.
func ReportOf(all []*Condition) (r health.Report) {
	for _, m := range all {
		c := health.Condition{
			Code: health.Code(m.Code), Subject: m.Subject, Status: health.Status(m.Status), Impact: health.Impact(m.Impact),
			Age: time.Duration(m.AgeMs) * time.Millisecond, Summary: m.Summary, Details: m.Details, Remedy: m.Remedy,
			Waiting: m.Waiting, Observer: m.Observer, ImpliedBy: health.Code(m.ImpliedBy), Unsupported: m.Unsupported,
			Applications: m.Applications, Defers: m.Defers,
		}
		if m.AtUnixMilli != 0 {
			c.At = time.UnixMilli(m.AtUnixMilli)
		}
		for _, one := range m.Recoveries {
			c.Recoveries = append(c.Recoveries, health.Recovery{
				Application: one.Application, Obstacle: one.Obstacle, AfterReboot: one.AfterReboot, Remark: one.Remark,
			})
		}
		r = append(r, c)
	}
	return r
}
