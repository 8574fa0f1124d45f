package monitor

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"kineshim/internal/health"
)

// Certificate is a certificate's period of validity.
type Certificate struct{ Begins, Ends time.Time }

func (c Certificate) Lifetime() time.Duration { return c.Ends.Sub(c.Begins) }

// Witness is a witness's state, and the body of its health checks.
type Witness struct {
	Node    string `json:"node"`
	Version string `json:"version"`
	// Voters are its voters, one for each cluster.
	Voters []WitnessVoter `json:"voters"`
	// Certificates are those in use, by name.
	Certificates map[string]Certificate `json:"-"`
	// Disk is the file system of its data; nil: not known.
	Disk *WitnessDisk `json:"-"`
	// Started is when the process started.
	Started time.Time `json:"-"`
	// Refused counts connections that were closed because too many clients were in the TLS
	// handshake.
	Refused uint64 `json:"-"`

	// Why is the reason for status 503; "" with status 200.
	Why string `json:"why,omitempty"`
}

// WitnessDisk is the free space on a witness's disk. Inodes is 0 if they aren't counted.
type WitnessDisk struct {
	FreeBytes, FreeInodes, Inodes int64
	// Low means that the disk is nearly full, or read-only.
	Low bool
	// ReadOnly means that the file system is mounted read-only.
	ReadOnly bool
}

// WitnessVoter is the state of the witness's voter in one cluster.
type WitnessVoter struct {
	Cluster string `json:"cluster"`
	// Site is the cluster's name on this witness; "": none.
	Site string `json:"site,omitempty"`
	// Broken is why it doesn't vote; "" if it does. If it never started, the fields below are zero.
	Broken string `json:"broken,omitempty"`
	// Leader is the known Raft leader; "": none. Leads means that the witness itself is leading,
	// which it only does briefly.
	Leader string `json:"leader"`
	Leads  bool   `json:"-"`
	// LeaderHeard is the time since the last message from the leader.
	LeaderHeard                     time.Duration `json:"-"`
	Term, CommitIndex, AppliedIndex uint64        `json:"-"`
	Epoch                           uint64        `json:"epoch"`
	Primary                         string        `json:"primary"`
	Mode                            string        `json:"mode"`
	Paused                          bool          `json:"paused"`
	Apart                           int           `json:"-"`
	// AlarmChannels are those by which the witness reports on this cluster.
	AlarmChannels []AlarmChannel `json:"-"`
	Report        health.Report  `json:"-"`
}

// WitnessPages returns the HTTP handler of a witness. It calls ask for each request; ask must not
// block.
func WitnessPages(ask func() Witness) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/healthz", func(w http.ResponseWriter, r *http.Request) {
		s := ask()
		s.Why = s.broken()
		respond(w, r, s.Why == "", s)
	})
	mux.HandleFunc("/readyz", func(w http.ResponseWriter, r *http.Request) {
		s := ask()
		s.Why = s.leaderless()
		respond(w, r, s.Why == "", s)
	})
	mux.Handle("/metrics", readOnly(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", textType)
		if r.Method != http.MethodGet {
			return
		}
		s := ask()
		var p page
		for _, m := range witnessMetrics {
			p.begin(m.Metric)
			m.write(&s, func(v float64, labels ...string) { p.value(m.Metric, v, labels...) })
		}
		_, _ = w.Write(p.Bytes()) // the client may have disconnected
	})))
	return mux
}

// broken lists the clusters in which the witness doesn't vote, with the reasons.
func (s *Witness) broken() string {
	var why []string
	for _, v := range s.Voters {
		if v.Broken != "" {
			why = append(why, "cluster "+v.Cluster+": "+v.Broken)
		}
	}
	return strings.Join(why, "; ")
}

// leaderless lists the clusters that can't change their record, as far as the witness can tell.
func (s *Witness) leaderless() string {
	var why []string
	for _, v := range s.Voters {
		switch {
		case v.Broken != "":
			why = append(why, "cluster "+v.Cluster+": "+v.Broken)
		case v.Leader == "":
			why = append(why, fmt.Sprintf("cluster %s: no leader is known", v.Cluster))
		}
	}
	return strings.Join(why, "; ")
}

// witnessMetric is a metric with the function that reads it.
type witnessMetric struct {
	Metric
	write func(*Witness, func(v float64, labels ...string))
}

// WitnessMetrics returns all metrics of a witness.
func WitnessMetrics() []Metric {
	var all []Metric
	for _, m := range witnessMetrics {
		all = append(all, m.Metric)
	}
	return all
}

// ofVoters returns a gauge with a value for each working voter.
func ofVoters(name, help string, read func(WitnessVoter) float64) witnessMetric {
	return witnessMetric{Metric{Name: name, Type: Gauge, Help: help, Labels: []string{"cluster"}},
		func(s *Witness, emit func(float64, ...string)) {
			for _, v := range s.Voters {
				if v.Broken == "" {
					emit(read(v), v.Cluster)
				}
			}
		}}
}

// ofWitnessDisk returns a gauge of the disk, which has a value once the disk's state is known.
func ofWitnessDisk(name, help, source string, read func(*WitnessDisk) (v float64, known bool)) witnessMetric {
	return witnessMetric{Metric{Name: name, Type: Gauge, Help: help, Source: source},
		func(s *Witness, emit func(float64, ...string)) {
			if s.Disk == nil {
				return
			}
			if v, known := read(s.Disk); known {
				emit(v)
			}
		}}
}

// witnessAlarmMetrics returns the alarm metrics, with a value for each cluster and channel.
func witnessAlarmMetrics() (all []witnessMetric) {
	for _, m := range AlarmMetrics("raftwitness") {
		m.Labels = append([]string{"cluster"}, m.Labels...)
		all = append(all, witnessMetric{m.Metric, func(s *Witness, emit func(float64, ...string)) {
			for _, voter := range s.Voters {
				m.Emit(voter.AlarmChannels, func(v float64, channel ...string) { emit(v, voter.Cluster, channel[0]) })
			}
		}})
	}
	return all
}

func witnessConditionMetric() witnessMetric {
	m := ConditionMetric("raftwitness")
	m.Labels = append([]string{"cluster"}, m.Labels...)
	return witnessMetric{m, func(s *Witness, emit func(float64, ...string)) {
		for _, voter := range s.Voters {
			EmitConditions(voter.Report, func(v float64, labels ...string) {
				emit(v, append([]string{voter.Cluster}, labels...)...)
			})
		}
	}}
}

var witnessMetrics = append([]witnessMetric{
	{Metric{Name: "raftwitness_build_info", Type: Gauge, Help: "1, with the witness's name and version",
		Labels: []string{"node", "version"}},
		func(s *Witness, emit func(float64, ...string)) { emit(1, s.Node, s.Version) }},
	{Metric{Name: "raftwitness_votes", Type: Gauge,
		Help:   "1 if it votes in the cluster, 0 if it could not start there, has stopped, or is excluded",
		Labels: []string{"cluster"}},
		func(s *Witness, emit func(float64, ...string)) {
			for _, v := range s.Voters {
				emit(BoolValue(v.Broken == ""), v.Cluster)
			}
		}},
	{Metric{Name: "raftwitness_site_info", Type: Gauge, Help: "1, with the site's name, or else the cluster ID",
		Labels: []string{"cluster", "site"}},
		func(s *Witness, emit func(float64, ...string)) {
			for _, v := range s.Voters {
				emit(1, v.Cluster, cmp.Or(v.Site, v.Cluster))
			}
		}},
	witnessConditionMetric(),
	ofVoters("raftwitness_raft_has_leader", "1 if a Raft leader is known",
		func(v WitnessVoter) float64 { return BoolValue(v.Leader != "") }),
	ofVoters("raftwitness_raft_leader", "1 if the witness itself leads, which it only does briefly",
		func(v WitnessVoter) float64 { return BoolValue(v.Leads) }),
	{Metric{Name: "raftwitness_raft_leader_heard_seconds", Type: Gauge, Help: "time since the leader's last message",
		Labels: []string{"cluster"}, Source: "while another voter leads"},
		func(s *Witness, emit func(float64, ...string)) {
			for _, v := range s.Voters {
				if v.Broken == "" && v.Leader != "" && !v.Leads {
					emit(v.LeaderHeard.Seconds(), v.Cluster)
				}
			}
		}},
	ofVoters("raftwitness_raft_term", "Raft's current term", func(v WitnessVoter) float64 { return float64(v.Term) }),
	ofVoters("raftwitness_raft_commit_index", "last committed entry of the Raft log",
		func(v WitnessVoter) float64 { return float64(v.CommitIndex) }),
	ofVoters("raftwitness_raft_applied_index", "last applied entry of the Raft log",
		func(v WitnessVoter) float64 { return float64(v.AppliedIndex) }),
	ofVoters("raftwitness_voters_apart",
		"voters without contact: one side refuses the other, or the voter has not joined",
		func(v WitnessVoter) float64 { return float64(v.Apart) }),
	ofVoters("raftwitness_epoch",
		"epoch of the cluster record: increases with each change of primary; 0: not initialized",
		func(v WitnessVoter) float64 { return float64(v.Epoch) }),
	ofVoters("raftwitness_paired", "1 if both servers have every acknowledged write, by the cluster record",
		func(v WitnessVoter) float64 { return BoolValue(v.Mode == "paired") }),
	ofVoters("raftwitness_paused", "1 if an operator has paused automatic failover",
		func(v WitnessVoter) float64 { return BoolValue(v.Paused) }),
	{Metric{Name: "raftwitness_primary_info", Type: Gauge, Help: "1, with the primary that the cluster record names",
		Labels: []string{"cluster", "primary"}},
		func(s *Witness, emit func(float64, ...string)) {
			for _, v := range s.Voters {
				if v.Primary != "" {
					emit(1, v.Cluster, v.Primary)
				}
			}
		}},
	{Metric{Name: "raftwitness_certificate_expiry_timestamp_seconds", Type: Gauge,
		Help: "expiry of a certificate in use, as Unix time", Labels: []string{"certificate"}},
		func(s *Witness, emit func(float64, ...string)) {
			for name, c := range s.Certificates {
				emit(float64(c.Ends.Unix()), name)
			}
		}},
	{Metric{Name: "raftwitness_certificate_lifetime_seconds", Type: Gauge,
		Help: "its lifetime", Labels: []string{"certificate"}},
		func(s *Witness, emit func(float64, ...string)) {
			for name, c := range s.Certificates {
				emit(c.Lifetime().Seconds(), name)
			}
		}},
	ofWitnessDisk("raftwitness_disk_free_bytes", "free space on the file system of its data", "",
		func(d *WitnessDisk) (float64, bool) { return float64(d.FreeBytes), true }),
	ofWitnessDisk("raftwitness_disk_free_inodes", "free inodes there, one for each new file",
		"where the file system counts them", func(d *WitnessDisk) (float64, bool) {
			return float64(d.FreeInodes), d.Inodes > 0
		}),
	ofWitnessDisk("raftwitness_disk_low",
		"1 if it is nearly full or read-only: a witness that cannot write does not vote", "",
		func(d *WitnessDisk) (float64, bool) { return BoolValue(d.Low), true }),
	{Metric{Name: "raftwitness_connections_refused_total", Type: Counter,
		Help: "connections refused because too many were in the TLS handshake, in total or from one address"},
		func(s *Witness, emit func(float64, ...string)) { emit(float64(s.Refused)) }},
	{Metric{Name: "process_start_time_seconds", Type: Gauge, Help: "when the process started, as Unix time"},
		func(s *Witness, emit func(float64, ...string)) { emit(float64(s.Started.UnixMilli()) / 1000) }},
	{Metric{Name: "process_resident_memory_bytes", Type: Gauge, Help: "resident memory of the process"},
		func(_ *Witness, emit func(float64, ...string)) {
			if n, ok := residentBytes(); ok {
				emit(float64(n))
			}
		}},
}, witnessAlarmMetrics()...)

// residentBytes reads the second field of /proc/self/statm, which is in pages; see proc(5).
func residentBytes() (int64, bool) {
	b, err := os.ReadFile("/proc/self/statm")
	fields := strings.Fields(string(b))
	if err != nil || len(fields) < 2 {
		return 0, false
	}
	pages, err := strconv.ParseInt(fields[1], 10, 64)
	return pages * int64(os.Getpagesize()), err == nil
}

// BoolValue returns a boolean as a metric's value.
func BoolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
