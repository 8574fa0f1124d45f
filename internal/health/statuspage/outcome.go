package statuspage

import "fmt"

// Situation determines what happens to the cluster if a machine fails. It is filled from what the
// rules of package decide and the cluster record say.
type Situation struct {
	// Primary and Standby are the data nodes.
	Primary, Standby, Witness string
	// Serving: the primary answers clients. Armed: the standby would take over from it.
	Serving, Armed, Paused bool
	// Solo: the cluster record relies on the primary alone, which therefore needs no other voter.
	Solo bool
	// MayLack: the standby may lack acknowledged writes.
	MayLack bool
	// Unreachable has the machines that are down or cut off.
	Unreachable map[string]bool
}

// Outcome is what happens if a machine is lost.
type Outcome struct {
	Machine string `json:"machine"`
	// State is Good if the datastore recovers automatically, and Bad otherwise.
	State State  `json:"state"`
	Text  string `json:"text"`
}

// IfLost returns the outcome for each machine; nil if the datastore is already unavailable.
func (s Situation) IfLost() []Outcome {
	if !s.Serving {
		return nil
	}
	return []Outcome{s.primaryLost(), s.otherLost(s.Standby, s.Witness), s.otherLost(s.Witness, s.Standby)}
}

func (s Situation) primaryLost() Outcome {
	o := Outcome{Machine: s.Primary, State: Bad}
	switch {
	case s.Armed:
		o.State, o.Text = Good, fmt.Sprintf("%s takes over in about a second. Nothing is lost.", s.Standby)
	case s.Paused && !s.MayLack:
		o.Text = fmt.Sprintf("The datastore is unavailable until %s is back, because automatic failover is paused. "+
			"Nothing is lost.",
			s.Primary)
	default:
		o.Text = fmt.Sprintf("The datastore is unavailable until %s is back.", s.Primary)
		if s.MayLack {
			o.Text += fmt.Sprintf(" Only %s is sure to have the latest writes.", s.Primary)
		}
	}
	return o
}

// otherLost is for a machine other than the primary. rest is the third one. A primary that isn't
// solo needs the vote of one of them.
func (s Situation) otherLost(lost, rest string) Outcome {
	o := Outcome{Machine: lost, State: Good}
	switch {
	case s.Unreachable[lost]:
		o.State, o.Text = Warn, fmt.Sprintf("It is already unreachable. %s keeps serving without it.", s.Primary)
	case s.Solo || !s.Unreachable[rest]:
		o.Text = fmt.Sprintf("%s keeps serving. Nothing is lost. There is no automatic failover until %s is back.",
			s.Primary, lost)
	default:
		o.State, o.Text = Bad, fmt.Sprintf("The datastore is unavailable until %s or %s is back.", lost, rest)
	}
	return o
}

// Links returns the links of a healthy cluster, for the caller to adjust: primary to standby,
// primary to witness, and standby to witness.
func (s Situation) Links() []Link {
	return []Link{
		{From: s.Primary, To: s.Standby, State: Good, Text: "replicating"},
		{From: s.Primary, To: s.Witness, State: Good, Text: "votes"},
		{From: s.Standby, To: s.Witness, State: Unknown, Text: "for elections"},
	}
}
