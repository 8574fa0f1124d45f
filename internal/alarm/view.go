package alarm

import (
	"fmt"
	"strings"
	"time"

	"kineshim/internal/record"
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
	// Trial is a test message.
	Trial Kind = "test"
)

// kinds are those that alarmState tracks, in the order in which they are sent.
var kinds = []Kind{NobodyServes, FailedOver, NotArmed, Damage, Disk, Certificate, LostWrites, Workloads, Backup}

// isShared reports whether several members see this kind of problem, so that only one reports it.
func (k Kind) isShared() bool { return k.isAboutFailover() || k == Backup }

// isAboutFailover reports whether the texts of Cluster describe this kind of problem.
func (k Kind) isAboutFailover() bool { return k == NobodyServes || k == FailedOver || k == NotArmed }

// Facts are texts for operators: what is wrong, why, and what to do.
type Facts struct {
	Headline string   `json:"headline,omitempty"`
	Why      []string `json:"why,omitempty"`
	Do       []string `json:"do,omitempty"`
}

// Cluster is the state of a cluster as a data node sees it. The texts are those of shimctl status.
type Cluster struct {
	Serving bool `json:"serving"`
	Armed   bool `json:"armed"`
	// Stalled means that the primary serves, but its writes don't complete.
	Stalled bool `json:"stalled,omitempty"`
	Facts
}

// Available reports whether clients can read and write. An unknown state (nil) isn't available.
func (c *Cluster) Available() bool { return c != nil && c.Serving && !c.Stalled }

// View is what a member sees at one moment.
type View struct {
	// Cluster is nil if the state is unknown at the moment. The last known state then applies.
	Cluster *Cluster
	// Out: see Answer.
	Out bool
	// Record is the cluster record.
	Record *record.Record
	// Disk and Certificate describe this member's own problems; nil if there are none.
	Disk, Certificate *Facts
	// LostWrites are those that this member has saved; nil: none.
	LostWrites *Facts
	// Workloads is why pods can't move; nil if they can.
	Workloads *Facts
	// Backup is what is wrong with the backup; nil if nothing is, and on a witness.
	Backup *Facts
	// Data is the state of this member's copy; zero on a witness.
	Data Data
}

// ClusterFrom returns the cluster's state for a witness, from the data nodes' answers. The
// primary's wins, unless only the other node sees the datastore available. It returns nil if they
// don't know or run an older version.
func ClusterFrom(primary string, others []Other) *Cluster {
	var best *Cluster
	answered := false
	for _, o := range others {
		answered = answered || o.isActive()
		switch c := o.Answer.Cluster; {
		case c == nil:
		case best == nil, c.Serving && !best.Serving, c.Serving == best.Serving && o.Name == primary:
			best = c
		}
	}
	if answered {
		return best
	}
	var c Cluster
	for _, o := range others {
		c.Do = append(c.Do, fmt.Sprintf("check %[1]s: is the machine up, is kineshim running there (systemctl status "+
			"kineshim), and does the network between the nodes work? If its log reports damaged state: "+
			"shimctl node replace %[1]s", o.Name))
	}
	return &c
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

// DiskHeadline is the headline of a member's Disk alarm.
func DiskHeadline(member string, writable bool) string {
	if writable {
		return fmt.Sprintf("The disk of %s is nearly full.", member)
	}
	return fmt.Sprintf("The disk of %s is not writable.", member)
}
