package alarm

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/status/incident"
)

// Kind is what a message is about.
type Kind string

// The kinds, as webhooks and commands receive them.
const (
	NobodyServes Kind = "nobody_serves"
	NotArmed     Kind = "not_armed"
	FailedOver   Kind = "failed_over"
	Disk         Kind = "disk"
	Certificate  Kind = "certificate"
	LostWrites   Kind = "lost_writes"
	Workloads    Kind = "workloads"
	Backup       Kind = "backup"
	Damage       Kind = "damage"
	Health       Kind = "health"
	// Trial is a test message.
	Trial Kind = "test"
)

// kinds are those that alarmState tracks, in the order in which they are sent.
var kinds = []Kind{NobodyServes, FailedOver, NotArmed, Damage, Disk, Certificate, LostWrites, Workloads, Backup, Health,
	siteUnreachable}

// isShared reports whether several members see this kind of problem, so that only one reports it.
func (k Kind) isShared() bool {
	return k.isAboutFailover() || k == Workloads || k == Backup || k == Health
}

// isAboutFailover reports whether the state of failover belongs into its messages.
func (k Kind) isAboutFailover() bool { return k == NobodyServes || k == FailedOver || k == NotArmed }

// Facts are texts for operators: what is wrong, why, and what to do.
type Facts struct {
	Headline string   `json:"headline,omitempty"`
	Why      []string `json:"why,omitempty"`
	Do       []string `json:"do,omitempty"`
	// Afterwards is the step that remains once the problem is over.
	Afterwards string `json:"afterwards,omitempty"`
	// Codes are the conditions that they describe. Act means that one of them needs an operator.
	Codes []health.Code `json:"codes,omitempty"`
	Act   bool          `json:"act,omitempty"`
}

// factsOf describes failing conditions, the worst first.
func factsOf(r health.Report) Facts {
	f := Facts{Headline: r[0].Summary, Afterwards: r[0].Get(healthcode.Afterwards)}
	for i, c := range r {
		if i > 0 {
			f.Why = append(f.Why, c.Summary)
		}
		f.add(c)
		f.Why = append(f.Why, c.Details...)
	}
	return f
}

// add adds a condition's code and remedy.
func (f *Facts) add(c health.Condition) {
	if !slices.Contains(f.Codes, c.Code) {
		f.Codes = append(f.Codes, c.Code)
	}
	for _, do := range c.Remedy {
		if !slices.Contains(f.Do, do) {
			f.Do = append(f.Do, do)
		}
	}
	f.Act = f.Act || c.NeedsAction()
}

// View is what a member sees at one moment.
type View struct {
	Report health.Report
	Record *record.Record
	// Others are the other members' recent answers.
	Others []Other
	// Events are this member's latest actions, for the journal.
	Events incident.Log

	// forHost limits the alarms to those of NewHostService.
	forHost bool
}

// conditions returns those that the member named self sends as this kind. A member that an operator has
// abandoned has none.
func (v View) conditions(k Kind, self string) health.Report {
	sentAs := k.sentAs()
	all := v.Report.Where(func(c health.Condition) bool {
		if v.forHost {
			return hostKind(c, self) == sentAs
		}
		concernsSelf := sentAs.isShared() || c.Subject == self
		return Kind(healthcode.Lookup(c.Code).Alarm) == sentAs && concernsSelf && !v.isAbandoned(c.Subject)
	})

	// As a symptom it doesn't fire, but it still keeps an alarm open that was sent earlier.
	for i, c := range all {
		if c.Fails() && healthcode.AwaitsWindow(v.Report, c) {
			all[i].ImpliedBy = healthcode.WindowMissed
		}
		if c.Fails() && c.Get(healthcode.SiteUnreachable) != (k == siteUnreachable) { // it belongs to the other kind
			all[i].ImpliedBy = health.DatastoreUnavailable
		}
	}
	return all
}

// contradictsRecovery reports whether the other members' answers disprove that this kind of problem
// is over. They are fetched just before a closing message, whereas the report takes several seconds
// to call a silent member unreachable.
func (v View) contradictsRecovery(k Kind) bool {
	if healthcode.IsSiteUnreachable(v.Report) {
		return k.sentAs() == NobodyServes || k == NotArmed
	}
	if k == siteUnreachable {
		return slices.ContainsFunc(v.Others, func(o Other) bool { return o.Role == record.Witness && !o.Answered })
	}

	return k == NotArmed && slices.ContainsFunc(v.Others, func(o Other) bool {
		isReportedReachable := v.Report.Get(healthcode.MemberUnreachable, o.Name).Status == health.OK
		return isReportedReachable && !o.Answered && !v.isAbandoned(o.Name)
	})
}

func (v View) isAbandoned(member string) bool {
	return slices.ContainsFunc(v.Record.Members, func(m record.Member) bool { return m.Lost && m.Name == member })
}

// cutOff is the headline of a member that reaches no other one. It can't know whether they are
// down.
func cutOff(self string, others []Other) string {
	var names []string
	for _, o := range others {
		names = append(names, o.Name)
	}
	return fmt.Sprintf("%s can reach neither %s. If they are down, THE DATASTORE IS UNAVAILABLE.",
		self, strings.Join(names, " nor "))
}

// takeover is a change of the primary that the old one didn't ask for.
type takeover struct {
	epoch         uint64
	at            time.Time
	from, to, why string
}

// takeoversIn returns the failovers in the record's history, oldest first.
func takeoversIn(r *record.Record) []takeover {
	var all []takeover
	primary := ""
	for _, e := range r.Events() {
		switch e.Kind {
		case record.Promote:
			if e.IsFailover(primary) {
				all = append(all, takeover{e.Epoch, time.UnixMilli(e.AtUnixMilli), primary, e.Node, e.Why})
			}
			primary = e.Node
		case record.Init, record.Force, record.Alone, record.Migrate:
			primary = e.Node
		}
	}
	return all
}
