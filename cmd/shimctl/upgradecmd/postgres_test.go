package upgradecmd

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
)

func TestPostgresUpgrade(t *testing.T) {
	standby := Variant(Paired, func(st *proto.StatusResponse) { st.Node = "b" })
	step := &proto.UpgradePostgresResponse{Progress: &proto.Progress{Step: "copying kubernetes",
		DoneBytes: 1, TotalBytes: 2}}
	for name, c := range map[string]struct {
		args   []string
		status *proto.StatusResponse
		last   *proto.UpgradePostgresResponse
		err    error
		code   int
		says   string
	}{
		"done": {[]string{"--to", "17"}, standby, &proto.UpgradePostgresResponse{Done: true,
			Epoch: 4, PauseMs: 1700}, nil, exitcode.OK, "b is the primary on PostgreSQL 17: epoch 4, clients waited for 1.7 s"},
		"checked": {[]string{"--to", "17", "--check"}, standby, &proto.UpgradePostgresResponse{Done: true},
			nil, exitcode.OK, "The upgrade to PostgreSQL 17 is possible"},
		"refused": {[]string{"--to", "17"}, standby,
			&proto.UpgradePostgresResponse{Reason: "PostgreSQL 17 is not installed"}, nil, exitcode.Unsafe,
			"stderr: the primary keeps its role: PostgreSQL 17 is not installed"},
		"obstacles": {[]string{"--to", "17"}, standby,
			&proto.UpgradePostgresResponse{Reason: "one; two", Obstacles: []string{"one", "two"}}, nil, exitcode.Unsafe,
			"stderr: obstacles:\n  one\n  two\n"},
		"not known": {[]string{"--to", "17"}, standby, nil, status.Error(codes.Aborted, "b may have taken over"),
			exitcode.Failed, "stderr: b may have taken over"},
		"the node exits": {[]string{"--to", "17"}, standby, nil, status.Error(codes.Unavailable, "EOF"),
			exitcode.Failed, "stderr: unless the standby has taken over"},
		"on the primary":  {[]string{"--to", "17"}, Paired(), nil, nil, exitcode.Failed, "stderr: this is a, the primary"},
		"without version": {nil, standby, nil, nil, exitcode.Usage, "stderr: --to 17"},
	} {
		t.Run(name, func(t *testing.T) {
			ctl := &FakeNode{OnStatus: Always(c.status), OnUpgradePostgres: func(q *proto.UpgradePostgresRequest,
				stream grpc.ServerStreamingServer[proto.UpgradePostgresResponse]) error {
				if q.To != 17 || q.Operator == "" {
					t.Errorf("asked for %+v", q)
				}
				if err := stream.Send(step); err != nil || c.last == nil {
					return c.err
				}
				return stream.Send(c.last)
			}}
			shimctl.Invoke(t, []string{Serve(t, ctl)}, "", append([]string{"postgres", "upgrade"}, c.args...)...).Expect(t,
				c.code, c.says)
		})
	}
}
