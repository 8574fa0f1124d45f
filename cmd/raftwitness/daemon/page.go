package daemon

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/internal/version"
	"kineshim/raftwitness"
	"kineshim/status/monitor"
	"kineshim/status/overview"
	"kineshim/status/statuspage"
	"kineshim/status/witnesschecks"
)

// pages returns the handler of the health checks and the status page, and its TLS settings; see
// statuspage.Page.Secure.
func (w *witness) pages(ctx context.Context) (http.Handler, *tls.Config) {
	page := &statuspage.Page{View: w.view, Live: w.live, Manual: health.InstalledManual()}
	config := page.Secure(w.config.Current().Page, w.cfg.DataDir, w.log)
	return statuspage.Beside(monitor.WitnessPages(w.probes), page.Handler(ctx)), config
}

// view returns all that the witness knows, for raftwitness status.
func (w *witness) view() statuspage.View {
	all := w.all()
	view := statuspage.View{Node: w.cfg.Name, Version: version.Version, Shared: len(all) > 1}
	if view.Shared {
		view.Sites = w.lines(all)
	}

	for _, v := range all {
		view.Clusters = append(view.Clusters, w.describe(v, w.observe(v)))
	}
	return view
}

// live returns what an open page shows: the chosen or only cluster, or else a line for each.
func (w *witness) live(cluster string) (statuspage.View, map[string][]statuspage.Entry) {
	all := w.all()
	view := statuspage.View{Node: w.cfg.Name, Version: version.Version, Shared: len(all) > 1}

	v := w.voterOf(cluster)
	if len(all) == 1 {
		v = all[0]
	}
	if v == nil {
		view.Sites = w.lines(all)
		return view, map[string][]statuspage.Entry{}
	}

	observed := w.observe(v)
	c := w.describe(v, observed)
	past := statuspage.Past{Events: v.record().Events(), Faults: v.alarms.Faults()}
	history := c.ShowHistory(observed.report, past, observed.at)

	view.Clusters = []statuspage.Cluster{c}
	return view, map[string][]statuspage.Entry{v.cluster: history}
}

func (w *witness) lines(voters []*voter) []statuspage.Site {
	all := make([]statuspage.Site, len(voters))
	for i, v := range voters {
		all[i] = w.observe(v).line()
		all[i].Name = v.site().Name
	}

	statuspage.SortSites(all)
	return all
}

// describe returns the details of a voter's cluster.
func (w *witness) describe(v *voter, observed *observation) statuspage.Cluster {
	r := v.record()
	c := statuspage.Cluster{ID: v.cluster, Site: v.site().Name}
	f := facts(r, w.self(v), observed.at)

	if v.err() == nil {
		c = withMembers(c, observed.report, r, v.node.Status(), w.self(v))
		others, _, _ := v.health.Others()
		f.AlarmChannels = v.alarms.ChannelKinds(others)
	}

	c.Show(observed.report, f)
	return c
}

func facts(r *record.Record, self string, now time.Time) overview.Facts {
	f := overview.Facts{Now: now, Witness: self, Primary: r.Primary, Solo: r.Solo(), MayLack: r.Solo()}
	for _, m := range r.Members {
		f.Members = append(f.Members, overview.Member{Name: m.Name, Witness: m.Role == record.Witness})
	}
	return f
}

// withMembers adds the members and their links, from the record and the witness's view of Raft.
func withMembers(c statuspage.Cluster, report health.Report, r *record.Record, s raftwitness.Status,
	self string) statuspage.Cluster {
	if !r.Initialized() {
		return c
	}
	sit := witnesschecks.Situation(r, s, self)
	sit.Serving = report.Serving()
	for name := range sit.Unreachable {
		sit.Unreachable[name] = report.Get(healthcode.MemberUnreachable, name).Fails()
	}
	c.Machines = machines(r, s, sit)
	c.Links = links(s, sit)
	c.Facts = []statuspage.Fact{
		{Name: "cluster", Value: c.ID}, {Name: "mode", Value: r.Mode()}, {Name: "epoch", Value: fmt.Sprint(r.Epoch)},
		{Name: "Raft leader", Value: cmp.Or(s.LeaderName, "none")}, {Name: "Raft term", Value: fmt.Sprint(s.Term)},
	}
	return c
}

func machines(r *record.Record, s raftwitness.Status, sit statuspage.Situation) []statuspage.Machine {
	var all []statuspage.Machine
	for _, member := range r.Members {
		m := statuspage.Machine{Name: member.Name, Health: "ok"}
		switch {
		case member.Role == record.Witness:
			m.Role, m.Witness = "witness", true
			if problem := s.Probes[member.Name].Problem; problem != "" {
				m.Health = problem
			}
		case !sit.Serving && sit.Unreachable[member.Name]:
			m.Role = "no contact"
		case member.Name == r.Primary:
			m.Role = "primary"
		case r.InSyncHas(member.Name):
			m.Role = "standby, in sync"
		default:
			m.Role, m.Health = "can't take over", "it may lack the latest writes"
		}
		m.Add("version", s.Programs[member.Name].Version)
		all = append(all, m)
	}
	return all
}

func links(s raftwitness.Status, sit statuspage.Situation) []statuspage.Link {
	all := sit.Links()
	if p, tested := s.Probes[sit.Standby]; p.Reachable {
		all[2].State = statuspage.Good
	} else if tested {
		all[2].State, all[2].Text = statuspage.Bad, "no contact"
	}

	switch {
	case !sit.Serving:
		all[0].State, all[0].Text = statuspage.Unknown, "unknown"
	case sit.Unreachable[sit.Primary] || sit.Unreachable[sit.Standby]:
		all[0].State, all[0].Text = statuspage.Bad, "no contact"
	case sit.Solo: // the record doesn't say whether commits still wait for the standby
		all[0].State, all[0].Text = statuspage.Warn, "may be behind"
	}

	if sit.Unreachable[sit.Primary] {
		all[1].State, all[1].Text = statuspage.Bad, "no contact"
	}
	return all
}
