package workloads

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	"kineshim/status/collector"
	"kineshim/workloads/rules"
)

// shown is what a process tells its users.
type shown struct {
	collector collector.Collector
	report    health.Report
	rows      appstatus.Applications
}

// watchReports makes the servers exchange health reports after each tick, and checks their rows.
func (w *world) watchReports() {
	w.afterTick = func() {
		for _, m := range w.machines() {
			if m.process != nil && !m.frozen() {
				m.process.collect()
				m.process.checkRows()
				m.process.checkAdvice()
			}
		}
	}
	w.run(2 * tickEvery)
}

func (p *process) collect() {
	other := p.other()
	passIf := func(ok bool, code health.Code, subject string) health.Condition {
		if ok {
			return health.Pass(code, subject)
		}
		return health.Fail(code, subject, nil)
	}
	own := append(p.conditions(), passIf(p.hasDatastore(), health.DatastoreUnavailable, ""),
		passIf(p.hearsPeer(), healthcode.MemberUnreachable, other.name),
		passIf(p.armed() && !p.w.paused, health.FailoverNotArmed, ""),
		passIf(!p.w.switchDown, healthcode.PowerSwitchTrouble, p.name))
	peer := collector.Member{Name: other.name, Server: true}
	if p.hearsPeer() && other.process.report != nil {
		peer.Answered = true
		peer.Report = slices.Clone(other.process.report)
		for i, c := range peer.Report {
			if c.Observer != other.name {
				peer.Report[i].Status = health.Unknown
			}
		}
	}
	p.collector.Self = p.name
	p.report = p.collector.Collect(time.Now(), own, []collector.Member{{Name: p.name, Server: true}, peer})
	p.w.mu.Unlock()
	defer p.w.mu.Lock()
	p.rows = p.manager.Applications().Under(p.report)
}

func (m *machine) row(a *app) appstatus.Application {
	for _, row := range m.process.rows.Rows {
		if row.Name == "default/"+a.name {
			return row
		}
	}
	return appstatus.Application{}
}

// checkRows checks invariant 7. A pod that has moved between working servers may be shown in its old place.
func (p *process) checkRows() {
	down, _ := appstatus.DownApplications(p.report.Where(health.Condition.Fails))
	for _, a := range allApps {
		row := p.row(a)
		if (row.State == appstatus.AppDown) != slices.Contains(down, "default/"+a.name) {
			p.w.violate(7, "%s shows %+v, but its conditions name %v", p.name, row, down)
		}
		for _, name := range row.On {
			m := p.w.machine(name)
			dead := !m.online() || rules.FromEarlierBoot(m.node, m.bootedAt.Format("150405"))
			if row.State == appstatus.AppUp && dead {
				p.w.violate(7, "%s shows %+v, but %s runs nothing", p.name, row, name)
			}
		}
	}
}

var givingUp = regexp.MustCompile(`on (.*?): sudo shimctl (?:node off|volumes restore --server) (.*)`)

// checkAdvice requires that a command which gives up a server names one, and is for the other one.
func (p *process) checkAdvice() {
	for _, step := range p.report.Do() {
		match := givingUp.FindStringSubmatch(step[max(0, strings.LastIndex(step, " on ")):])
		if match == nil {
			continue
		}
		if survivor, lost := p.w.machine(match[1]), p.w.machine(match[2]); lost == nil || survivor != lost.other() {
			p.w.t.Errorf("%s advises: %s", p.name, step)
		}
	}
}

// showsTruth reports whether each row is up, on the machines that run it.
func (m *machine) showsTruth() bool {
	return !slices.ContainsFunc(allApps, func(a *app) bool {
		on := slices.DeleteFunc([]string{"node1", "node2"}, func(name string) bool { return m.w.machine(name).runs(a) == 0 })
		return m.row(a).State != appstatus.AppUp || !slices.Equal(m.row(a).On, on)
	})
}
