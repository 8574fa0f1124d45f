package daemon

import (
	"kineshim/internal/version"
	"kineshim/status/monitor"
)

// probes is called for each request to the health pages.
func (w *witness) probes() monitor.Witness {
	h := monitor.Witness{Node: w.cfg.Name, Version: version.Version, Started: w.started,
		Certificates: map[string]monitor.Certificate{}, Disk: w.disk.Last()}
	_, h.Refused = w.listener.Greeting()
	for _, v := range w.all() {
		one := v.probes()
		one.Report = w.report(v)
		h.Voters = append(h.Voters, one)
		if v.err() == nil {
			own := v.node.Certificates()[v.node.Identity().Name]
			h.Certificates[v.cluster] = monitor.Certificate{Begins: own.NotBefore, Ends: own.NotAfter}
		}
	}
	return h
}

func (v *voter) probes() monitor.WitnessVoter {
	h := monitor.WitnessVoter{Cluster: v.cluster, Site: v.site().Name}
	if err := v.err(); err != nil {
		h.Broken = err.Error()
		return h
	}
	s := v.node.Status()
	rec, applied := v.node.Record()
	h.Leader, h.Leads, h.LeaderHeard = s.LeaderName, s.Leader, s.LeaderHeard
	h.Broken, h.Term, h.Apart = s.Void, s.Term, len(s.Apart)
	h.CommitIndex, h.AppliedIndex = s.CommitIndex, applied
	h.AlarmChannels = append(v.alarms.Channels(), v.hostAlarms.Channels()...)
	h.Epoch, h.Primary, h.Mode, h.Paused = rec.Epoch, rec.Primary, rec.Mode(), rec.Paused
	return h
}
