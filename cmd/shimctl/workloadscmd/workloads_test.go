package workloadscmd

import (
	"slices"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

func TestProblemLines_OmitStepsOnAnUnreachableServer(t *testing.T) {
	for cause, want := range map[health.Code][]string{
		"":                           {"not Ready", "check k3s"},
		healthcode.MemberUnreachable: {"not Ready"},
	} {
		got := problemLines(health.Report{{
			Code: healthcode.NodeNotReady, Subject: "node1", Status: health.Failing, ImpliedBy: cause,
			Summary: "not Ready", Remedy: []string{"check k3s"},
		}})
		if !slices.Equal(got, want) {
			t.Errorf("implied by %q: problemLines() = %q, want %q", cause, got, want)
		}
	}
}
