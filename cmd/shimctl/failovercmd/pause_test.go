package failovercmd

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
)

func TestPauseAndResume(t *testing.T) {
	var asked []bool
	c := &FakeNode{OnStatus: Always(Paired()), OnSetPaused: func(r *proto.SetPausedRequest) error {
		asked = append(asked, r.Paused)
		if r.Operator == "" {
			return status.Error(codes.InvalidArgument, "nobody asks")
		}
		return nil
	}}
	s := []string{Serve(t, c)}
	shimctl.Invoke(t, s, "", "pause").Expect(t, exitcode.OK, "paused", "shimctl resume")
	shimctl.Invoke(t, s, "", "resume").Expect(t, exitcode.OK, "no longer paused")
	if len(asked) != 2 || !asked[0] || asked[1] {
		t.Errorf("asked for %v", asked)
	}
	c.OnSetPaused = func(*proto.SetPausedRequest) error { return status.Error(codes.Unavailable, "no majority") }
	shimctl.Invoke(t, s, "", "pause").Expect(t, exitcode.Failed, "stderr: no majority")
}
