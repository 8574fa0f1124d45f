package benchmark

import "time"

// Shape is the size and the mix of a Steady load.
type Shape struct {
	Objects   int
	PerSecond float64
	// Of the writes, these shares renew leases and create events. The rest update objects.
	LeaseShare, EventShare float64
	// Scale divides the objects and all periods; 1 is real time. The rate stays, because a higher one
	// would put more writes into each commit.
	Scale int
}

var (
	// Busy is a small cluster with many controllers.
	Busy = Shape{Objects: 10_000, PerSecond: 50, LeaseShare: 0.6, EventShare: 0.3, Scale: 1}
	// Small is a k3s at home, which mostly renews leases.
	Small = Shape{Objects: 1000, PerSecond: 4, LeaseShare: 0.94, EventShare: 0.03, Scale: 1}
)

// Period shortens a period of real time.
func (s Shape) Period(d time.Duration) time.Duration { return d / time.Duration(s.Scale) }
