package audit

import (
	"testing"
	"time"
)

func TestLoad_RenewersShareKeyAndStopWithWorkers(t *testing.T) {
	for seed := range uint64(20) {
		m := newMemory(seed)
		m.unknown = int(seed%3) * 15
		in := runLoad(t, m, Load{Workers: 2, Requests: 300, Seed: seed, RenewEvery: 5 * time.Millisecond,
			Renewers: []Endpoint{m.endpoint("a"), m.endpoint("b"), m.endpoint("c")}})
		for _, v := range Check(in) {
			t.Errorf("seed %d: violations reported for a correct store: %s", seed, v)
		}
		renewed, refused, others := map[string]int{}, 0, 0
		for _, e := range in.Entries {
			switch {
			case e.Worker < 2: // and the final read
				others++
			case e.Key != "/registry/load/"+renewedKey:
				t.Fatalf("seed %d: a renewer asked for %s", seed, e.Key)
			case e.Outcome == Acknowledged:
				renewed[e.Endpoint]++
			case e.Outcome == Refused:
				refused++
			}
		}
		if len(renewed) != 3 || refused == 0 || others != 301 {
			t.Errorf("seed %d: acknowledged %v, refused %d, others %d", seed, renewed, refused, others)
		}
	}
}
