package proto

import "kineshim/internal/damage"

// Verdict returns the damage that a node reports, without descriptions and evidence.
func (s *NodeState) Verdict() (v damage.Verdict) {
	i := s.GetIntegrity()
	for _, f := range i.GetFindings() {
		v = append(v, damage.Finding{
			Scope: damage.ParseScope(f.Scope), Check: damage.Check(f.Check),
			Place: damage.Place{Database: f.Database, File: f.File}, OfKeys: f.OfKeys,
		})
	}
	if len(v) == 0 && s.GetDataDamaged() { // a release before 0.5.0 reports at most the scope
		return damage.Verdict{{Scope: damage.ParseScope(i.GetDamageScope())}}
	}
	return v
}
