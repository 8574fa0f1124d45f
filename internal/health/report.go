package health

import "slices"

// Report is one member's view of the cluster, with the worst impact first. It is never modified.
type Report []Condition

// Get returns a condition. One that the report lacks is unknown.
func (r Report) Get(code Code, subject string) Condition {
	for i := range r {
		if r[i].Code == code && r[i].Subject == subject {
			return r[i]
		}
	}
	return Unsure(code, subject, nil)
}

// Where returns the conditions for which keep is true.
func (r Report) Where(keep func(Condition) bool) (some Report) {
	for _, c := range r {
		if keep(c) {
			some = append(some, c)
		}
	}
	return some
}

// Problems returns the failing conditions, without notices and symptoms.
func (r Report) Problems() Report {
	return r.Where(func(c Condition) bool { return c.Fails() && c.Impact != Notice && c.ImpliedBy == "" })
}

// Worst returns the worst impact of the problems; "" if there are none.
func (r Report) Worst() Impact {
	if problems := r.Problems(); len(problems) > 0 {
		return problems[0].Impact
	}
	return ""
}

// Healthy reports whether everything that can be checked was observed to be OK.
func (r Report) Healthy() bool {
	return r.Available() && r.Worst() == "" && !slices.ContainsFunc(r, Condition.IsDoubtful)
}

// Serving reports whether a primary serves.
func (r Report) Serving() bool { return r.Get(DatastoreUnavailable, "").Status == OK }

// Available reports whether clients are known to be able to read and write.
func (r Report) Available() bool {
	return r.Serving() && !r.Get(DatastoreUnavailable, "").Unsupported && !r.Get(WritesStalled, "").Fails()
}

// Armed reports whether an automatic failover is known to be possible.
func (r Report) Armed() bool { return r.Get(FailoverNotArmed, "").Status == OK }

// Why returns the details of an outage, and why failover isn't armed. Without any, it returns the worst
// summary, which names the root cause.
func (r Report) Why() (lines []string) {
	severe := r.Where(func(c Condition) bool { return c.Fails() && c.Impact.Rank() >= NotArmed.Rank() })
	for _, c := range severe {
		lines = Union(lines, c.Details)
	}

	if len(lines) == 0 && len(severe) > 0 {
		return []string{severe[0].Summary}
	}
	return lines
}

// Warnings returns the details of the other problems.
func (r Report) Warnings() (lines []string) {
	for _, c := range r {
		if c.Fails() && c.Impact.Rank() == Attention.Rank() {
			lines = Union(lines, c.Lines())
		}
	}
	return lines
}

// Notices returns the failing conditions that leave the cluster healthy.
func (r Report) Notices() Report {
	return r.Where(func(c Condition) bool { return c.Fails() && c.Impact == Notice })
}

// Lines returns the details, or the summary if there are none.
func (c Condition) Lines() []string {
	if len(c.Details) == 0 {
		return []string{c.Summary}
	}
	return c.Details
}

// Do returns the remedies of all problems.
func (r Report) Do() (lines []string) {
	for _, c := range r.Problems() {
		lines = Union(lines, c.Remedy)
	}
	return lines
}

// Keys returns the keys of the conditions.
func (r Report) Keys() (keys []string) {
	for _, c := range r {
		keys = append(keys, c.Key())
	}
	return keys
}
