package machine

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/rootjob"
	"kineshim/proto"
	"kineshim/restarts"
)

func TestAwaitHealthy_DuringOutage(t *testing.T) {
	lost := health.Fail(health.FailoverNotArmed, "", nil).Because("b is unreachable")
	lost.Impact = health.NotArmed
	lost.Age = time.Minute
	s := Server{
		Daemon:         &rootjob.Daemon{Status: &proto.StatusResponse{Conditions: proto.Conditions(health.Report{lost})}},
		ConfirmHealthy: func(context.Context, func(health.Condition) bool) error { return errors.New(lost.Summary) },
	}

	for dryRun, want := range map[bool]string{true: "", false: "Waiting up to 30s for the cluster to become healthy.\n"} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			err := s.awaitHealthy(t.Context(), restarts.Request{}, dryRun, &out)
			if err == nil || out.String() != want {
				t.Errorf("dry run %v: error %v, output %q; want an error, and %q", dryRun, err, &out, want)
			}
		})
	}
}
