package statuspage

// Situation is who has which role, and who is in contact.
type Situation struct {
	// Primary and Standby are the data nodes.
	Primary, Standby, Witness string
	// Serving: the primary answers clients. Armed: the standby would take over from it.
	Serving, Armed bool
	// Solo: the cluster record relies on the primary alone, which therefore needs no other voter.
	Solo bool
	// Unreachable has the machines that are down or cut off.
	Unreachable map[string]bool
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
