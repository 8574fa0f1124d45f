package postgres

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

func TestShareConnections_ProtectsKubernetesAndEarlierDatabases(t *testing.T) {
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		running := DefaultMaxConnections + random.IntN(300)
		var all []Application
		fitting := map[string]int{}
		for range 1 + random.IntN(30) {
			a := Application{User: fmt.Sprint(random.IntN(20)), Connections: 1 + random.IntN(60)}
			all = append(all, a)
			if NeededConnections(all) <= running {
				fitting[a.User] += a.Connections
			}
		}
		full, _ := ShareConnections(all, NeededConnections(all))
		limits, total := ShareConnections(all, running)
		sum := 0
		for user, wanted := range full {
			sum += limits[user]
			if got := limits[user]; got < max(1, fitting[user]) || got > wanted {
				t.Fatalf("seed %d: user %s gets %d of %d, and had %d", seed, user, got, wanted, fitting[user])
			}
		}
		if sum != total || total > running-spareConnections {
			t.Fatalf("seed %d: the users get %d and the proxy %d of %d", seed, sum, total, running)
		}
	}
}

func TestMinimums_WithRaisesOnlyAsNeeded(t *testing.T) {
	for connections, want := range map[int]int{20: 300, 200: 470, 100000: MaxAutomaticConnections} {
		m := Minimums{MaxConnections: 300}.With([]Application{{Connections: connections}})
		if m.MaxConnections != want || m.MaxWALSenders != 10 {
			t.Errorf("%d connections: %+v", connections, m)
		}
	}
}
