package restartcmd

import (
	"context"
	"strings"
	"testing"
	"time"

	"kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/health"
	"kineshim/proto"
	"kineshim/restarts"
)

func TestAwaitHealthy_DuringOutage(t *testing.T) {
	lost := health.Failover("a", "b", false).Because("b is unreachable")
	lost.Impact, lost.Age = health.NotArmed, time.Minute
	outage := clitest.Cloning()
	outage.Conditions = proto.Conditions(health.Report{lost})

	for dryRun, want := range map[bool]string{true: "", false: "Waiting up to 30s for the cluster to become healthy.\n"} {
		var out strings.Builder
		a := command.NewApp(nil, &out, &out)
		a.Timeout = checkTimeout
		a.Sockets = []string{clitest.Serve(t, &clitest.FakeNode{OnStatus: clitest.Always(outage)})}
		s, err := open(t.Context(), a)
		must(t, err)
		t.Cleanup(s.close)

		ctx, cancel := context.WithCancel(t.Context())
		if !dryRun {
			time.AfterFunc(4*time.Second, cancel)
		}
		err = s.awaitHealthy(ctx, restarts.Request{}, dryRun)
		cancel()

		if err == nil || out.String() != want {
			t.Errorf("dry run %v: error %v, output %q; want an error, and %q", dryRun, err, &out, want)
		}
	}
}
