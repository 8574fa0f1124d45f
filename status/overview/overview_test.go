package overview

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	"kineshim/status/collector"
	"kineshim/status/healthtest"
)

var (
	start   = time.Unix(1e9, 0)
	members = []collector.Member{{Name: "a", Server: true}, {Name: "b", Server: true}, {Name: "w"}}
	passed  = healthtest.Passed("a", "b", "w")
	other   = map[string]string{"a": "b", "b": "a"}
)

func facts() Facts {
	return Facts{
		Now: start, Primary: "a", Members: []Member{{Name: "a"}, {Name: "b"}, {Name: "w", Witness: true}},
		Backup: &Backup{Stored: true},
		Applications: appstatus.Applications{Watched: true, PowerSwitches: []string{"a", "b"}, Rows: []appstatus.Application{
			{Name: "db", State: appstatus.AppUp, On: []string{"a"}, IfFails: "moves"},
			{Name: "web", State: appstatus.AppUp, On: []string{"b"}, IfFails: "moves"},
		}},
	}
}

func fail(code health.Code, subject string) health.Condition {
	key := health.Pass(code, subject).Key()
	c := health.Fail(code, subject, nil).Say("%s fails.", key).Because("error of " + key).Do("fix " + key)
	if code == healthcode.PodsWaiting {
		c.Applications = []string{"db"}
	}
	return c
}

func collect(own ...health.Condition) health.Report {
	return (&collector.Collector{Self: "a"}).Collect(start, slices.Concat(own, passed), members)
}

// generate returns any combination, except that an obstacle to a failover disarms it, as in the agent.
func generate(seed uint64) (health.Report, Facts) {
	random := rand.New(rand.NewPCG(seed, 0))
	var own health.Report
	for range random.IntN(7) {
		c := passed[random.IntN(1+random.IntN(len(passed)))] // the grave ones come first
		switch {
		case c.Subject == "w" && healthcode.Lookup(c.Code).Scope == healthcode.EachServer:
		case random.IntN(5) == 0:
			own = append(own, health.Unsure(c.Code, c.Subject, nil))
		case healthcode.Lookup(c.Code).Impact == health.NotArmed || c.Code == healthcode.ServerSwitchedOff:
			own = slices.Insert(own, 0, fail(c.Code, c.Subject), healthtest.Failover(false))
		default:
			own = append(own, fail(c.Code, c.Subject))
		}
	}
	r := collect(own...)
	f := facts()
	f.Solo = !r.Armed() && random.IntN(2) == 0
	f.MayLack = f.Solo
	switch random.IntN(8) {
	case 0:
		f.Applications.Rows[0].Needs = []string{"a"}
	case 1:
		f.Applications.Rows[1].State = appstatus.AppNotReady
	case 2:
		f.Applications.Unknown = "no answer"
	case 3:
		f.Applications.Rows[1].On = []string{"a", "b"}
	case 4:
		f = Facts{Witness: "w", Primary: "a", Members: f.Members}
	}
	return r, f
}

// implies records a rule. It is broken if premise holds, and conclusion doesn't.
type implies func(rule string, premise, conclusion bool)

func TestNew_NoPartContradictsAnother(t *testing.T) {
	applied := map[string]bool{}
	for seed := range uint64(1500) {
		r, f := generate(seed)
		o := New(r, f)
		check := func(rule string, premise, conclusion bool) {
			applied[rule] = applied[rule] || premise
			if premise && !conclusion {
				t.Fatalf("seed %d: %s\n%v\n%+v", seed, rule, r.Where(health.Condition.Fails).Keys(), o)
			}
		}
		checkSummary(check, r, o)
		checkCauses(check, r, o)
		checkRows(check, r, o)
	}
	for rule, ok := range applied {
		if !ok {
			t.Errorf("never applied: %s", rule)
		}
	}
}

func checkSummary(check implies, r health.Report, o Overview) {
	says := func(s string) bool { return strings.Contains(o.Headline, s) }
	check("the headline is one short sentence", true, len(o.Headline) <= 60 && !says(". "))
	check("green means healthy", true, (o.State == Good) == r.Healthy())
	check("an outage is red", r.Worst().IsOutage(), o.State == Bad && o.Running.State != Good)
	check("green has no cause", o.State == Good, len(o.Causes) == 0 && o.Failover.State == Good)
	check("a problem has a cause", o.State == Warn || o.State == Bad, len(o.Causes) > 0)
	check("everything means everything", says("Everything"), o.State == Good && o.Running.State == Good)
	check("armed means armed", says("is armed") || o.Failover.State == Good, r.Armed() && r.Available())
	check("unknown volumes aren't backed up", strings.HasPrefix(o.Running.Text, "unknown"), o.Backup.State != Good)
	check("no forecast without a datastore", !r.Available(), len(o.IfLost) == 0)
	for _, c := range r {
		check("a good backup has passed", healthcode.Lookup(c.Code).Alarm == "backup" && (c.Fails() || c.IsDoubtful()),
			o.Backup.State != Good)
	}
}

func checkCauses(check implies, r health.Report, o Overview) {
	count := map[string]int{}
	for _, c := range slices.Concat(o.Causes, o.Notices) {
		for _, line := range slices.Concat([]string{c.Summary}, c.Do, c.Fallbacks, c.Consequences, c.Details, c.Codes) {
			count[line]++
			check("no line is repeated", true, count[line] == 1)
		}
		check("errors are details", true, !strings.Contains(fmt.Sprint(c.Summary, c.Do, c.Consequences), "error of"))
		check("no cause is worse than the headline", c.State == Bad, o.State == Bad)
	}
	for _, c := range r.Where(health.Condition.Fails) {
		for _, line := range append([]string{c.Key()}, c.Details...) {
			check("nothing is lost", true, count[line] == 1)
		}
	}
}

func checkRows(check implies, r health.Report, o Overview) {
	machines := map[string]Machine{}
	for _, m := range o.Machines {
		machines[m.Name] = m
		blamed := slices.ContainsFunc(r.Problems(), func(c health.Condition) bool { return c.Subject == m.Name })
		check("a machine with a problem isn't healthy", blamed, m.Health.State != Good)
		check("a healthy cluster has healthy machines", o.State == Good, m.Health.State == Good)
		for _, c := range []Cell{m.Datastore, m.K3s, m.Disk, m.Power} {
			check("nothing is good on a lost machine", r.Get(healthcode.MemberUnreachable, m.Name).Fails(), c.State != Good)
			check("cells are short", true, len(c.Text) <= 14)
		}
	}
	outcomes := map[string]State{}
	for _, lost := range o.IfLost {
		outcomes[lost.Machine] = lost.State
		check("the last k3s is needed", machines[other[lost.Machine]].K3s.State == Bad, lost.State == Bad)
		check("an unarmed primary is needed", lost.Machine == "a" && !r.Armed(), lost.State == Bad)
		check("no promise during an outage", o.State == Bad, lost.State != Good)
		check("a healthy cluster survives", o.State == Good, lost.State != Bad)
	}
	for _, a := range o.Applications {
		check("a lost application is an outage", a.Health.State == Bad, o.State == Bad && o.Running.State == Bad)
		check("the summary covers each application", a.Health.State != Good, o.Running.State != Good)
		check("a doubt isn't green", a.IfLost.Text == appstatus.MayStayDown, a.IfLost.State != Good)
		for _, server := range a.On {
			check("an application shares its server's fate", outcomes[server] == Bad, a.IfLost.State != Good)
			check("a good outcome covers applications", a.IfLost.State == Warn && len(a.On) == 1, outcomes[server] != Good)
		}
	}
}

func TestNew_FoldsConsequencesOfDeadK3s(t *testing.T) {
	o := New(collect(fail(healthcode.KubernetesUnreachable, "a"), fail(healthcode.NodeNotReady, "a"),
		fail(healthcode.AddressWithoutNode, ""), fail(healthcode.VolumeSingleCopy, "")), facts())
	if len(o.Causes) != 1 || len(o.Notices) != 0 || o.Causes[0].Summary != "kubernetes_unreachable (a) fails." ||
		!slices.Equal(o.Causes[0].Do, []string{"fix address_without_node", "fix kubernetes_unreachable (a)"}) {
		t.Errorf("%+v", o)
	}
}

func TestNew_AgeFollowsTheProblem(t *testing.T) {
	collector := collector.Collector{Self: "a"}
	down := health.Report{fail(healthcode.PodsWaiting, "")}
	for minute, step := range []struct {
		failing health.Report
		age     time.Duration
	}{{nil, 0}, {nil, time.Minute}, {down, 0}, {down, time.Minute}, {nil, 0}, {nil, time.Minute}} {
		r := collector.Collect(start.Add(time.Duration(minute)*time.Minute), slices.Concat(step.failing, passed), members)
		if got := New(r, facts()).Age; got != step.age {
			t.Errorf("minute %d: age %v, want %v", minute, got, step.age)
		}
	}
}

func TestNew_ForecastsTheMajority(t *testing.T) {
	for _, c := range []struct {
		away string
		solo bool
		want string
	}{
		{"b", true, "Only a is sure to have the latest writes.} {w good a keeps serving.}]"},
		{"w", true, "{b good a keeps serving."},
		{"w", false, "{b bad The datastore is unavailable until b or w is back.}]"},
	} {
		f := facts()
		f.Applications = appstatus.Applications{}
		f.Solo = c.solo
		f.MayLack = c.solo
		o := New(collect(healthtest.Failover(false), fail(healthcode.MemberUnreachable, c.away)), f)
		if got := fmt.Sprint(o.IfLost); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
