package nemesis

import (
	"testing"

	"kineshim/integration/harness/cluster"
)

func TestMayPromoteUnverified_NeedsAFaultOnEachSide(t *testing.T) {
	for plan, want := range map[string]bool{
		"+0s kill-node a":                            false,
		"+0s kill-node a; +1s kill-node a":           false,
		"+0s kill-node b; +1s wipe b":                false,
		"+0s kill-node a; +1s power-cut w":           false,
		"+0s kill-node a; +1s reload b; +2s pause":   false,
		"+0s kill-node a; +1s switchover b":          false,
		"+0s switchover b; +1s switchover a":         false,
		"+0s cut a-b":                                false,
		"+0s power-cut data":                         false,
		"+0s power-cut all; +1s freeze-deathwatch a": false,

		"+0s wipe b; +0s kill-postmaster a":   true,
		"+0s cut b>a; +1s kill-node a":        true,
		"+0s power-cut data; +1s isolate b":   true,
		"+0s switchover a; +0.1s power-cut a": true,
	} {
		var faults []injection
		for _, f := range parse(t, plan)[0] {
			targets := []string{f.Target}
			if f.Target == bothData || f.Target == everything {
				targets = cluster.DataNodes
			}
			faults = append(faults, injection{f.Kind, targets})
		}

		if got := mayPromoteUnverified(faults, cluster.A); got != want {
			t.Errorf("mayPromoteUnverified(%q, a) = %v; want %v", plan, got, want)
		}
	}
}
