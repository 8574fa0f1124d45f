package applications

import (
	"kineshim/databases/sortorder"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// newSortOrder may be called before the relay exists, but its result must not run until then.
func (s *Server) newSortOrder() *sortorder.Keeper {
	return sortorder.New(sortorder.Config{
		Node: s.Config.Name, Postgres: s.Postgres, OtherServer: s.Machines.PeerCollations, Log: s.Log,
		Databases: func() (names []string) {
			if accounts := s.accounts.Load(); accounts != nil {
				for _, a := range *accounts {
					names = append(names, a.Database)
				}
			}
			return names
		},
		Epoch: func() uint64 {
			token, _ := s.Gate.Enter() // it is zero after an error
			return token.Epoch
		},
		Disconnect: func(database string) { s.relay.CloseDatabase(database, "their indexes must be rebuilt") },
	})
}

// CollationCondition returns the result of the check CollationChanged. s may be nil.
func (s *Server) CollationCondition(self string) health.Condition {
	if s == nil || s.sortOrder == nil {
		return health.Pass(healthcode.CollationChanged, self)
	}
	return s.sortOrder.Condition()
}
