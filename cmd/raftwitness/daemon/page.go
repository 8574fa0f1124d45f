package daemon

import (
	"context"
	"crypto/tls"
	"net/http"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/record"
	"kineshim/internal/version"
	"kineshim/status/monitor"
	"kineshim/status/overview"
	"kineshim/status/statuspage"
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
	f := facts(v.record(), w.self(v), observed.at)
	f.Record.Cluster = v.cluster

	if v.err() == nil {
		raft := v.node.Status()
		f.Record.Leader, f.Record.Term = raft.LeaderName, raft.Term
		for i, m := range f.Members {
			f.Members[i].Version = raft.Programs[m.Name].Version
		}

		others, _, _ := v.health.Others()
		f.AlarmChannels = v.alarms.ChannelKinds(others)
	}

	c := statuspage.Cluster{ID: v.cluster, Site: v.site().Name}
	c.Show(observed.report, f)
	return c
}

// facts returns what the cluster record says. That isn't whether a solo primary still waits for its standby.
func facts(r *record.Record, self string, now time.Time) overview.Facts {
	f := overview.Facts{
		Now: now, Witness: self, Primary: r.Primary, Solo: r.Solo(), MayLack: r.Solo(),
		Record: overview.Record{Mode: r.Mode(), InSync: r.InSync, Epoch: r.Epoch, Timeline: r.Timeline, Level: r.Level()},
	}
	for _, m := range r.Members {
		f.Members = append(f.Members, overview.Member{Name: m.Name, Witness: m.Role == record.Witness})
	}
	return f
}
