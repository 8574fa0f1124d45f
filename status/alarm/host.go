package alarm

import (
	"slices"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// hostPrefix distinguishes the host's channels from the cluster's, in logs and metrics.
const hostPrefix = "host."

// NewHostService creates a second Service for one cluster of a shared witness. It notifies the channels
// in the witness's own file of what concerns the host: an unavailable site, a voter that has stopped,
// and the host's disk.
//
// It doesn't take turns with the servers, which lack those channels, and they don't learn of its
// messages, which must not replace theirs. Its journal is in memory. It ignores cfg.Ask and cfg.Fetch.
func NewHostService(cfg Config) *Service {
	see := cfg.See
	cfg.forHost = true
	cfg.Fetch = nil

	cfg.See = func() (View, bool) {
		v, ok := see()
		v.forHost = true
		v.Others = slices.Clone(v.Others)
		for i, o := range v.Others {
			v.Others[i].Answer = Answer{Out: o.Answer.Out, Cluster: o.Answer.Cluster}
		}
		return v, ok
	}
	cfg.Ask = func() []Other {
		v, _ := cfg.See()
		return v.Others
	}
	return NewService(cfg)
}

// ConfigureHost is Configure for the result of NewHostService. cluster are the settings of the witness's
// other Service for that cluster.
func (s *Service) ConfigureHost(host, cluster config.Alarms) { s.configure(host, cluster, nil) }

// markHostTargets finds the destinations that the cluster has too.
func (n *Notifier) markHostTargets() {
	ofCluster := senders(n.cfg.clusterSettings)
	for _, x := range n.targets {
		x.name = hostPrefix + x.name
		x.covered = slices.ContainsFunc(ofCluster, func(s sender) bool { return s.address() == x.address() })
	}
}

// hostKind returns as what the host of the witness named self is notified of a condition; "": it isn't.
func hostKind(c health.Condition, self string) Kind {
	switch {
	case c.Code == health.DatastoreUnavailable:
		return NobodyServes
	case c.Code == healthcode.MemberExcluded && c.Subject == self:
		return NotArmed
	case c.Code == healthcode.DiskTrouble && c.Subject == self:
		return Disk
	}
	return ""
}

// dropCovered removes the kinds that the target gets from the cluster's notifiers. That leaves the
// alarm about a stopped voter, whose notifier has stopped with it, and whatever closes an alarm.
func (a *alarmState) dropCovered(x *target, due []Kind) (left []Kind) {
	for _, k := range due {
		sent := a.Targets[x.name][k]
		if !x.covered || sent.Open || k == NotArmed {
			left = append(left, k)
		} else {
			sent.Count = a.Conditions[k].Count
		}
	}
	return left
}

// turnForHost decides about an outage that a server has reported. The host's channels that it didn't
// reach must still hear of it, so only the others are removed from due. It requires mu.
func (n *Notifier) turnForHost(due map[*target][]Kind, others []Other) verdict {
	if n.cfg.UsesHostChannels == nil || !n.cfg.UsesHostChannels() {
		return skip
	}
	if slices.ContainsFunc(others, func(o Other) bool { return slices.Contains(o.Answer.Handling, NobodyServes) }) {
		return wait // for its remaining channels
	}

	result := skip
	for _, x := range n.targets {
		heard := slices.ContainsFunc(n.journal.read().Announced, func(a announcement) bool {
			return a.Channel == x.id && a.awaits(NobodyServes, "")
		})
		if !heard {
			result = notify
		} else if len(due[x]) > 0 {
			due[x] = slices.DeleteFunc(due[x], func(k Kind) bool { return k == NobodyServes })
		}
	}
	return result
}
