package incident

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
)

const (
	// related is how soon after a change in an incident another fault must begin to belong to it. A witness
	// that is off for a month must not turn that month into one incident.
	related = 10 * time.Minute
	// maxLines limits each part of a story.
	maxLines = 8
)

// Incident is faults that belong together, oldest first. It is never empty.
type Incident []Fault

// Incidents groups the faults, oldest first.
func (l Log) Incidents() (all []Incident) {
	for _, f := range l.confirmed() {
		if i := slices.IndexFunc(all, f.belongsTo); i >= 0 {
			all[i] = append(all[i], f)
		} else {
			all = append(all, Incident{f})
		}
	}
	return all
}

// confirmed returns the members' common account, with one entry for each fault.
func (l Log) confirmed() Log {
	all := slices.DeleteFunc(slices.Clone(l), l.refutes)
	for i := range all {
		all[i].Isolated = ""
	}
	return all.normalized()
}

// refutes reports whether the other members were together while f's observer was isolated. Their account counts.
func (l Log) refutes(f Fault) bool {
	return f.Isolated != "" && f.Subject != f.Isolated && slices.ContainsFunc(l, func(o Fault) bool {
		return o.Code == healthcode.MemberUnreachable && o.Subject == f.Isolated && o.Isolated == "" &&
			o.From.Sub(f.From) < detection && o.endsAfter(latest(f.From, f.Until.Add(-detection)))
	})
}

// topic separates upkeep, such as backups, from availability, which is "".
func (f Fault) topic() string {
	if f.Code == healthcode.DatabaseDisconnected {
		return healthcode.Lookup(healthcode.DatabaseRefused).Alarm
	}
	if f.Code == EngineRestarted {
		return ""
	}

	check := healthcode.Lookup(f.Code)
	if check.Explains || check.Impact.Rank() >= health.NotArmed.Rank() ||
		check.Alarm == healthcode.Lookup(healthcode.PodsWaiting).Alarm {
		return ""
	}
	return check.Alarm
}

func (f Fault) belongsTo(in Incident) bool {
	ongoing := slices.ContainsFunc(in, func(o Fault) bool { return o.endsAfter(f.From.Add(-detection)) })
	return ongoing && f.topic() == in[0].topic() && slices.ContainsFunc(in, func(o Fault) bool {
		return f.From.Sub(o.From) < related || !o.IsOpen() && f.From.Sub(o.Until).Abs() < detection
	})
}

// Period returns its start and its end, which is zero while a fault is open.
func (in Incident) Period() (from, until time.Time) {
	for _, f := range in {
		if f.IsOpen() {
			return in[0].From, time.Time{}
		}
		until = latest(until, f.Until)
	}
	return in[0].From, until
}

// Since leaves out the faults that were over before t, except for those that may have led to a
// fault at t. At least one fault must last beyond t.
func (in Incident) Since(t time.Time) Incident {
	return slices.DeleteFunc(slices.Clone(in), func(f Fault) bool {
		mayBeCause := f.Application == "" && f.endsAfter(t.Add(-podDetection))
		return !f.endsAfter(t) && !mayBeCause
	})
}

// Story tells what failed, what was done, and what was down for how long. Each line starts with a label.
func (in Incident) Story(r *record.Record, now time.Time) []string {
	var failed, down, risk []string
	done := append(in.changes(r), in.events()...)
	for i, f := range in {
		if f.isEvent() || slices.ContainsFunc(in[:i], func(o Fault) bool { return o.key() == f.key() }) {
			continue
		}
		length := in.length(f.key(), now)
		summary := strings.TrimSuffix(f.Summary, ".")
		switch {
		case f.Application != "":
			down = append(down, f.Application+", "+length)
			if step := in.move(f, r); step != "" && !slices.Contains(done, step) {
				done = append(done, step)
			}
		case f.Code == health.DatastoreUnavailable:
			down = append(down, "the datastore, "+length)
		case f.Code == health.FailoverNotArmed:
			risk = append(risk, "no automatic failover, "+length)
		case f.Code == healthcode.ServerSwitchedOff:
			done = append(done, "kineshim switched "+f.Subject+" off")
		case f.Code == healthcode.MaintenanceLifted:
			done = append(done, summary)
		case f.Code == healthcode.MemberUnreachable:
			failed = append(failed, f.Subject+" was unreachable, "+length)
		default:
			failed = append(failed, summary+" ("+length+")")
		}
	}
	return slices.Concat(labeled("fault", failed), labeled("action", done), labeled("down", down), labeled("risk", risk))
}

// length adds up the faults with a key.
func (in Incident) length(key string, now time.Time) string {
	var total time.Duration
	var atLeast, soFar string
	for _, f := range in {
		if f.key() != key {
			continue
		}
		if f.Earlier {
			atLeast = "at least "
		}
		if f.IsOpen() {
			f.Until = latest(f.From, stamp(now))
			soFar = " so far"
		}
		total += f.Until.Sub(f.From)
	}
	return "for " + atLeast + total.String() + soFar
}

// move describes the recovery of an application while a server was still away; "" if that isn't how it ended.
func (in Incident) move(application Fault, r *record.Record) string {
	for _, f := range in {
		if f.isLostServer(r) && f.From.Before(application.Until) && f.endsAfter(application.Until) {
			return "applications were restarted without " + f.Subject
		}
	}
	return ""
}

// changes describes the record's events during the incident.
func (in Incident) changes(r *record.Record) (all []string) {
	if in[0].topic() != "" {
		return nil
	}
	texts := map[record.Kind]string{
		record.Promote: "%s became the primary",
		record.Force:   "an operator forced the promotion of %s",
		record.Alone:   "an operator let %s serve alone",
	}
	from, until := in.Period()
	primary := ""
	for _, e := range r.Events() {
		text, isChange := texts[e.Kind]
		if e.Kind == record.Promote && e.Node == primary {
			text = "%s resumed as the primary after a restart"
		}
		if isChange || e.Kind == record.Init || e.Kind == record.Migrate {
			primary = e.Node
		}

		at := time.UnixMilli(e.AtUnixMilli)
		if isChange && from.Sub(at) < detection && (until.IsZero() || !stamp(at).After(until)) {
			all = append(all, fmt.Sprintf(text, e.Node))
		}
	}
	return slices.Compact(all)
}

// Remedies returns what is left to do about its open faults, starting with the root causes.
func (in Incident) Remedies(r health.Report) []string {
	open := r.Where(func(c health.Condition) bool {
		return slices.ContainsFunc(faultsOf(c, time.Time{}), func(f Fault) bool { return Log(in).open(f) >= 0 })
	})
	causes := open.Where(func(c health.Condition) bool { return healthcode.Lookup(c.Code).Explains })
	return append(causes, open...).Do()
}

func labeled(label string, lines []string) (all []string) {
	for i, line := range lines {
		if i == maxLines {
			return append(all, fmt.Sprintf("%s: and %d more", label, len(lines)-i))
		}
		all = append(all, label+": "+line)
	}
	return all
}
