package proto

import (
	"time"

	"kineshim/internal/health"
)

// Conditions converts a report, with all of its fields. Times are rounded to milliseconds.
func Conditions(r health.Report) []*Condition { return convertEach(r, conditionMessage) }

// ReportOf reverses Conditions.
func ReportOf(all []*Condition) health.Report { return convertEach(all, (*Condition).condition) }

func conditionMessage(c health.Condition) *Condition {
	return &Condition{
		Code: string(c.Code), Subject: c.Subject, Status: string(c.Status), Impact: string(c.Impact),
		Summary: c.Summary, Details: c.Details, Remedy: c.Remedy, Waiting: c.Waiting,
		Observer: c.Observer, ImpliedBy: string(c.ImpliedBy), Unsupported: c.Unsupported, Disabled: c.Disabled,
		AgeMs: c.Age.Milliseconds(), AtUnixMilli: UnixMilli(c.At),
		Applications: c.Applications, Updates: c.Updates, Defers: c.Defers, Runs: c.Runs,
		CallsFrom: c.CallsFrom, SiteUnreachable: c.SiteUnreachable, NoCarrier: c.NoCarrier,

		Suspends: convertEach(c.Suspends, func(code health.Code) string { return string(code) }),
		Recoveries: convertEach(c.Recoveries, func(r health.Recovery) *ApplicationRecovery {
			return &ApplicationRecovery{
				Application: r.Application, Obstacle: r.Obstacle, AfterReboot: r.AfterReboot, Remark: r.Remark,
			}
		}),
		Restores: convertEach(c.Restores, func(r health.Restore) *VolumeRestore {
			return &VolumeRestore{
				Claim: r.Claim, Released: r.Released,
				AtUnixMilli: UnixMilli(r.At), BackupUnixMilli: UnixMilli(r.BackupAt),
			}
		}),
	}
}

func (m *Condition) condition() health.Condition {
	return health.Condition{
		Code: health.Code(m.Code), Subject: m.Subject, Status: health.Status(m.Status), Impact: health.Impact(m.Impact),
		Summary: m.Summary, Details: m.Details, Remedy: m.Remedy, Waiting: m.Waiting,
		Observer: m.Observer, ImpliedBy: health.Code(m.ImpliedBy), Unsupported: m.Unsupported, Disabled: m.Disabled,
		Age: time.Duration(m.AgeMs) * time.Millisecond, At: timeOrZero(m.AtUnixMilli),
		Applications: m.Applications, Updates: m.Updates, Defers: m.Defers, Runs: m.Runs,
		CallsFrom: m.CallsFrom, SiteUnreachable: m.SiteUnreachable, NoCarrier: m.NoCarrier,

		Suspends: convertEach(m.Suspends, func(code string) health.Code { return health.Code(code) }),
		Recoveries: convertEach(m.Recoveries, func(r *ApplicationRecovery) health.Recovery {
			return health.Recovery{
				Application: r.Application, Obstacle: r.Obstacle, AfterReboot: r.AfterReboot, Remark: r.Remark,
			}
		}),
		Restores: convertEach(m.Restores, func(r *VolumeRestore) health.Restore {
			return health.Restore{
				Claim: r.Claim, Released: r.Released,
				At: timeOrZero(r.AtUnixMilli), BackupAt: timeOrZero(r.BackupUnixMilli),
			}
		}),
	}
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
