package failovercmd

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
)

type stoppedNode struct {
	proto.UnimplementedShutdownControlServer
	result *proto.ShutdownResponse
}

func (n stoppedNode) Shutdown(context.Context, *proto.ShutdownRequest) (*proto.ShutdownResponse, error) {
	return n.result, nil
}

func TestShutdown_SaysWhichServerMustReturn(t *testing.T) {
	run := func(result *proto.ShutdownResponse) Result {
		result.Done = true
		register := func(s *grpc.Server) { proto.RegisterShutdownControlServer(s, stoppedNode{result: result}) }
		return ShimctlWith(NewShutdown).Invoke(t, []string{Serve(t, &FakeNode{}, register)}, "", "shutdown")
	}

	run(&proto.ShutdownResponse{OtherStopped: true, MustReturn: "node1"}).
		Expect(t, exitcode.OK, "Both data nodes have stopped", "node1 must return")
	run(&proto.ShutdownResponse{}).
		Expect(t, exitcode.OK, "did not confirm", "If the other server has continued without this one, it must return")
	run(&proto.ShutdownResponse{MustReturn: "node1", Error: "PostgreSQL is hung"}).
		Expect(t, exitcode.Failed, "node1 must return", "stderr: PostgreSQL is hung")

	paired := run(&proto.ShutdownResponse{OtherStopped: true})
	paired.Expect(t, exitcode.OK, "Both data nodes have stopped")
	if strings.Contains(paired.Stdout, "must return") {
		t.Errorf("a paired cluster needs neither server, but the output is:\n%s", paired.Stdout)
	}
}
