package daemon

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/internal/health"
	"kineshim/internal/netio/dialfailure"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness"
	"kineshim/status/alarm"
	"kineshim/status/members"
	"kineshim/status/monitor"
	"kineshim/status/statuspage"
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
		return (&health.Collector{Self: self}).Collect(time.Now(),
			excluded(self, "This witness does not vote in this cluster.", err.Error()), []health.Member{{Name: self}})
	}

	rec, _ := v.node.Record()
	others, reports, asked := v.health.Others()
	own := []health.Condition{disk(self, w.disk.last()), certificate(self, v.node.Certificates()[self], time.Now())}
	own = append(own, members.Listening(self, w.hosts.Absent(), nil))
	if warnings := v.settings.Warnings(); len(warnings) > 0 { // only the servers know whether it has the current ones
		own = append(own, health.Settings(self, warnings))
	}
	if s := v.node.Status(); s.Void != "" {
		own = append(own, excluded(self, "This witness is no longer a member of the cluster.", s.Void)...)
	} else if asked {
		own = append(own, withEvidence(inferred(rec, s, self, others, reports), self, v.node.DialFailures())...)
	}
	return v.health.Report(own, append(v.alarms.Failures(), v.hostAlarms.Failures()...))
}

// withEvidence adds to each unreachable server how the last connection to it has failed.
func withEvidence(all []health.Condition, self string, failures map[string]dialfailure.Failure) []health.Condition {
	for i, c := range all {
		if c.Code == health.MemberUnreachable {
			all[i] = failures[c.Subject].Explain(c, self, dialfailure.Member{Name: c.Subject, Server: true})
		}
	}
	return all
}

func excluded(self, headline, why string) []health.Condition {
	return []health.Condition{
		health.Unsure(health.DatastoreUnavailable, "", headline),
		health.Fail(health.MemberExcluded, self, "%s", headline).Because(why).
			Do("if the reason names no other remedy, on the primary's machine: shimctl witness replace"),
	}
}

// inferred returns what the record and Raft show, if no server reports the state of the datastore. Unless
// both are out of reach, that is only a guess.
func inferred(r *record.Record, s raftwitness.Status, self string, servers []alarm.Other,
	reports map[string]health.Report) (all []health.Condition) {
	if slices.ContainsFunc(servers, func(o alarm.Other) bool { return reports[o.Name].Brief() != nil }) {
		return nil
	}
	if !r.Initialized() {
		return []health.Condition{
			health.Unsure(health.DatastoreUnavailable, "", "This witness has not heard from the cluster yet."),
		}
	}
	sit := situation(r, s, self)
	datastore, failover := health.Pass(health.DatastoreUnavailable, ""), health.Failover(r.Primary, sit.Standby, sit.Armed)

	me, _ := r.Member(self)
	hearsSite := sit.Serving || slices.ContainsFunc(servers, func(o alarm.Other) bool { return o.Answered })
	if me.Remote() && !hearsSite {
		for _, o := range servers {
			all = append(all, health.Fail(health.MemberUnreachable, o.Name, "%s is unreachable.", o.Name))
		}
		return append(all, health.UnreachableSite(self).Because(whyApart(s)...), failover)
	}

	if !sit.Armed {
		failover = failover.Because(whyNotArmed(r, s, sit)...).Do(fmt.Sprintf("on %s: shimctl status", r.Primary))
	}
	if !sit.Serving {
		datastore = health.Fail(health.DatastoreUnavailable, "",
			"DATASTORE UNAVAILABLE, as far as this witness can tell. %s was the last primary.", r.Primary).
			Because(whyApart(s)...)
		for _, o := range servers {
			if o.IsActive() || !sit.Unreachable[o.Name] {
				datastore = datastore.Do(fmt.Sprintf("on %s: shimctl status", o.Name))
			} else {
				all = append(all, health.Unreachable(o.Name, true))
			}
		}

		if len(all) == len(servers) {
			datastore = datastore.WithoutServers(r.Primary, sit.Standby)
		} else {
			datastore = datastore.AsPlan("") // only a server knows which last resort it would accept
		}
	}
	if sit.Serving || slices.ContainsFunc(servers, alarm.Other.IsActive) {
		datastore.Unsupported, failover.Unsupported = true, true
		failover.Summary += " This is unconfirmed, because no server reports its state."
	}
	return append(all, datastore, failover)
}

func whyApart(s raftwitness.Status) (all []string) {
	for _, name := range slices.Sorted(maps.Keys(s.Apart)) {
		all = append(all, name+": "+s.Apart[name])
	}
	return all
}

func whyNotArmed(r *record.Record, s raftwitness.Status, sit statuspage.Situation) (all []string) {
	if r.Paused {
		all = append(all, "an operator has paused automatic failover (shimctl resume)")
	}
	if problem := s.Probes[sit.Witness].Problem; problem != "" {
		all = append(all, "this witness can't vote: "+problem)
	}
	if problem := s.Probes[sit.Standby].Problem; problem != "" {
		all = append(all, "the standby "+sit.Standby+" can't be elected: "+problem)
	}
	return all
}

func disk(self string, d *monitor.WitnessDisk) health.Condition {
	switch {
	case d == nil:
		return health.Unsure(health.DiskTrouble, self, "Its free space can't be read.")
	case d.ReadOnly:
		return health.Disk(self, false).Because(self + ": its disk is read-only. A witness that can't write doesn't vote").
			Do("an SD card that does this is worn out: install a new one, and run shimctl witness replace")
	case d.Low:
		return health.Disk(self, true).Because(fmt.Sprintf(
			"%s: %s and %d inodes are free. A witness that can't write doesn't vote",
			self, bytesize.Format(d.FreeBytes), d.FreeInodes))
	}
	return health.Pass(health.DiskTrouble, self)
}

func certificate(self string, v pki.Validity, now time.Time) health.Condition {
	if !v.Overdue(now) {
		return health.Pass(health.CertificateExpiring, self)
	}

	if now.After(v.NotAfter) {
		return health.Fail(health.CertificateExpiring, self, "The certificate of %s has expired.", self).
			Because(fmt.Sprintf("%s: its certificate expired on %s", self, v.NotAfter.UTC().Format(time.DateTime))).
			Do(fmt.Sprintf("check the clock of %s. If it is right, run shimctl witness replace on the primary", self))
	}
	return health.Fail(health.CertificateExpiring, self, "The certificate of %s expires soon.", self).
		Because(fmt.Sprintf("%s: its certificate expires on %s and was not renewed", self,
			v.NotAfter.UTC().Format(time.DateTime))).
		Do(fmt.Sprintf("read raftwitness's log on %s, which says why the renewal fails: journalctl -u raftwitness", self))
}
