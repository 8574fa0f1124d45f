package proto

import (
	"encoding/json"
	"time"

	protobuf "google.golang.org/protobuf/proto"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// Conditions converts a report whose conditions have their sentences.
func Conditions(r health.Report) []*Condition { return convertEach(r, conditionMessage) }

// ReportOf reverses Conditions.
func ReportOf(all []*Condition) health.Report { return convertEach(all, (*Condition).condition) }

func conditionMessage(c health.Condition) *Condition {
	encoded, _ := json.Marshal(c) // it fails only for a time after the year 9999, which the other fields can hold

	return &Condition{
		Encoded: encoded,

		Code: string(c.Code), Subject: c.Subject, Status: string(c.Status), Impact: string(c.Impact),
		Summary: c.Summary, Details: c.Details, Remedy: c.Remedy, Waiting: c.Waiting,
		Observer: c.Observer, ImpliedBy: string(c.ImpliedBy), Unsupported: c.Unsupported,
		AgeMs: c.Age.Milliseconds(), AtUnixMilli: UnixMilli(c.At),
		Applications: c.Applications, Defers: c.Get(healthcode.Defers),
		Recoveries: convertEach(c.Get(healthcode.Recoveries), func(r healthcode.Recovery) *ApplicationRecovery {
			return &ApplicationRecovery{
				Application: r.Application, Obstacle: r.Obstacle, AfterReboot: r.AfterReboot, Remark: r.Remark,
			}
		}),
	}
}

func (m *Condition) condition() health.Condition {
	var c health.Condition
	if json.Unmarshal(m.Encoded, &c) == nil {
		return c
	}

	// It is from 0.7.0, whose daemon runs until the restart that follows an upgrade of shimctl.
	c = health.Condition{
		Code: health.Code(m.Code), Subject: m.Subject, Status: health.Status(m.Status), Impact: health.Impact(m.Impact),
		Summary: m.Summary, Details: m.Details, Remedy: m.Remedy, Waiting: m.Waiting,
		Observer: m.Observer, ImpliedBy: health.Code(m.ImpliedBy), Unsupported: m.Unsupported,
		Age: time.Duration(m.AgeMs) * time.Millisecond, At: timeOrZero(m.AtUnixMilli), Applications: m.Applications,
	}
	recoveries := convertEach(m.Recoveries, func(r *ApplicationRecovery) healthcode.Recovery {
		return healthcode.Recovery{
			Application: r.Application, Obstacle: r.Obstacle, AfterReboot: r.AfterReboot, Remark: r.Remark,
		}
	})
	return c.With(healthcode.Defers, m.Defers).With(healthcode.Recoveries, recoveries)
}

// ForPrinting returns the status without the conditions' encoded copies.
func (st *StatusResponse) ForPrinting() *StatusResponse {
	st = protobuf.CloneOf(st)
	for _, c := range st.GetConditions() {
		c.Encoded = nil
	}
	return st
}

func convertEach[From, To any](all []From, convert func(From) To) (converted []To) {
	for _, one := range all {
		converted = append(converted, convert(one))
	}
	return converted
}

// UnixMilli converts a time for a message, in which 0 means none.
func UnixMilli(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

func timeOrZero(unixMilli int64) time.Time {
	if unixMilli == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unixMilli)
}
