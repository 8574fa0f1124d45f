package volumescmd

import (
	"strings"
	"testing"
	"time"

	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/testkit/k3stest"
)

func (s *server) forecast() health.Condition {
	return health.Report(s.checks.Conditions()).Get(healthcode.VolumeRecoveryUnready, "node1")
}

// A restore and a move end in the same way as a release, which needs no repository.
func TestRelease_WithdrawsTheForecast(t *testing.T) {
	s := newServer(t)
	s.backsUp.Store(true)
	s.workloads.Store(&proto.WorkloadsReport{})
	s.fillVolume()

	earlier := health.Pass(healthcode.VolumeRecoveryUnready, "")
	earlier = earlier.With(healthcode.Recoveries, []healthcode.Recovery{{Application: "shop/notes"}})
	_, err := s.checks.Submit(t.Context(), &proto.SubmitConditionsRequest{
		Conditions: proto.Conditions(health.Report{earlier}), ValidMs: time.Hour.Milliseconds(),
	})
	k3stest.Must(t, err)

	s.run("", "release shop/data --yes").Expect(t, exitcode.OK)
	if got := s.forecast(); got.Status != health.OK || len(got.Get(healthcode.Recoveries)) > 0 {
		t.Errorf("forecast = %+v, want one without recoveries", got)
	}
	if !s.listed.Load() {
		t.Error("the daemon wasn't asked to list the pods again")
	}
}

func TestScheduled_BeforeK3sSaysThatItIsRepeated(t *testing.T) {
	s := newServer(t)
	s.backsUp.Store(true)
	hostRoot = t.TempDir()

	s.run("", "backup --scheduled").Expect(t, exitcode.OK)
	if got := s.forecast(); got.Status != health.Unknown || !strings.HasSuffix(got.Summary, "repeated every minute") {
		t.Errorf("forecast = %+v, want an unknown one that announces the next attempt", got)
	}
}
