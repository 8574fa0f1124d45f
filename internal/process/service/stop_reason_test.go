package service

import "testing"

func TestStopReason_FollowsQueuedJobs(t *testing.T) {
	const stop = "312 kineshim.service stop running\n"
	for jobs, want := range map[string]string{
		"": "kineshim on node1 was stopped",
		stop + "313 k3s.service restart waiting\n":    "kineshim on node1 was stopped",
		"312 kineshim.service restart running\n":      "kineshim on node1 was restarted",
		stop + "250 reboot.target    start waiting\n": "node1 was rebooted",
		"250 poweroff.target  start waiting\n" + stop: "node1 was shut down",
	} {
		if got := stopReason(jobs, "node1", "kineshim.service"); got != want {
			t.Errorf("%q: %q, want %q", jobs, got, want)
		}
	}
}
