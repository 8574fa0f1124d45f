package collector_test

import (
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/collector"
	"kineshim/status/healthtest"
	"kineshim/status/words"
)

// Rolling restarts and upgrades wait for a healthy cluster.
func TestVolumeRecoveryLapsed_LeavesTheClusterHealthy(t *testing.T) {
	isOther := func(c health.Condition) bool { return c.Code != healthcode.VolumeRecoveryLapsed }
	passed := healthtest.Passed("a", "b").Where(isOther)
	notice := func(code health.Code, status health.Status) health.Report {
		return health.Report{{Code: code, Subject: "b", Status: status, Impact: health.Notice}}
	}

	for name, ofPeer := range map[string]health.Report{
		"it fails":                    notice(healthcode.VolumeRecoveryLapsed, health.Failing),
		"it is undecided":             notice(healthcode.VolumeRecoveryLapsed, health.Unknown),
		"the peer runs 0.6.0":         notice(healthcode.VolumeRecoveryUnready, health.Failing),
		"this member doesn't know it": notice("from_a_later_release", health.Failing),
	} {
		members := []collector.Member{{Name: "a", Server: true}, {Name: "b", Server: true, Answered: true, Report: ofPeer}}
		collector, now := collector.Collector{Self: "a"}, time.Now()
		collector.Collect(now.Add(-24*time.Hour), passed, members)

		if r := collector.Collect(now, passed, members); !r.Healthy() {
			t.Errorf("%s: the problems are %v, and the doubts %v", name, r.Problems().Keys(), words.Doubts(r))
		}
	}
}
