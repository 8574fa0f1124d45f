// Package damagepb converts a verdict to and from what a data node reports.
package damagepb

import (
	"kineshim/internal/damage"
	pb "kineshim/proto"
)

// Findings returns Integrity.Findings.
func Findings(v damage.Verdict) (all []*pb.Finding) {
	for _, f := range v {
		all = append(all, &pb.Finding{
			Scope: f.Scope.String(), Check: string(f.Check), Database: f.Database, File: f.File, OfKeys: f.OfKeys,
		})
	}
	return all
}

// Verdict returns the damage that a node reports, without descriptions and evidence.
func Verdict(s *pb.NodeState) (v damage.Verdict) {
	i := s.GetIntegrity()
	for _, f := range i.GetFindings() {
		v = append(v, damage.Finding{
			Scope: damage.ParseScope(f.Scope), Check: damage.Check(f.Check),
			Database: f.Database, File: f.File, OfKeys: f.OfKeys,
		})
	}
	if len(v) == 0 && s.GetDataDamaged() { // a release before 0.5.0 reports at most the scope
		return damage.Verdict{{Scope: damage.ParseScope(i.GetDamageScope())}}
	}
	return v
}
