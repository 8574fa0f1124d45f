package proto

import "slices"

// NeedWALCheck is TakeoverProblem.Need if a standby doesn't take over, because the check of its
// unreplayed WAL has no result.
const NeedWALCheck = "wal_check"

// AwaitsWALCheck reports whether the server has the problem NeedWALCheck.
func (s *NodeState) AwaitsWALCheck() bool {
	return slices.ContainsFunc(s.GetTakeoverProblems(), func(p *TakeoverProblem) bool {
		return p.GetNeed() == NeedWALCheck
	})
}
