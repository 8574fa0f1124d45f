package configcmd

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
)

var shimctl = ShimctlWith(NewConfig, NewNotify)

// alarms is a node that returns these test results, or the error.
type alarms struct {
	proto.UnimplementedAlarmControlServer
	trials []*proto.AlarmTrial
	err    error
}

func (a alarms) Try(context.Context, *proto.TryAlarmsRequest) (*proto.TryAlarmsResponse, error) {
	return &proto.TryAlarmsResponse{Trials: a.trials}, a.err
}

func TestNotifyTest(t *testing.T) {
	with := func(a alarms) []string {
		return []string{Serve(t, &FakeNode{OnStatus: Always(Paired())},
			func(s *grpc.Server) { proto.RegisterAlarmControlServer(s, a) })}
	}
	mail := &proto.AlarmTrial{Target: "mail to me@example.org"}
	refused := &proto.AlarmTrial{Target: "ntfy", Error: "403 Forbidden\nok    ntfy"}
	shimctl.Invoke(t, with(alarms{trials: []*proto.AlarmTrial{mail}}), "", "notify", "test").
		Expect(t, exitcode.OK, "ok    mail to me@example.org")
	shimctl.Invoke(t, with(alarms{trials: []*proto.AlarmTrial{mail, refused}}), "", "notify", "test").
		Expect(t, exitcode.Failed, "ok    mail", "FAIL  ntfy: 403 Forbidden; ok    ntfy", "stderr: 1 of 2")
	none := status.Error(codes.FailedPrecondition, "no alarms are configured here")
	shimctl.Invoke(t, with(alarms{err: none}), "", "notify", "test").
		Expect(t, exitcode.Failed, "stderr: no alarms are configured here")
	shimctl.Invoke(t, []string{Serve(t, &FakeNode{OnStatus: Always(Paired())})}, "", "notify", "test").
		Expect(t, exitcode.Failed, "stderr: install the same version")
}
