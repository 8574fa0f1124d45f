package membercmd

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
)

func TestRevoke(t *testing.T) {
	var asked []string
	c := &FakeNode{OnStatus: Always(Paired()), OnRevoke: func(r *proto.RevokeRequest) error {
		asked = append(asked, r.Name)
		switch {
		case r.Operator == "":
			return status.Error(codes.InvalidArgument, "nobody asks")
		case r.Name == "bob":
			return status.Error(codes.Unavailable, "no majority")
		}
		return nil
	}}
	s := []string{Serve(t, c)}
	shimctl.Invoke(t, s, "", "operator", "revoke", "alice").Expect(t, exitcode.OK, "credentials of alice are revoked",
		"under a different name")
	shimctl.Invoke(t, s, "", "operator", "revoke", "bob").Expect(t, exitcode.Failed, "stderr: no majority")
	shimctl.Invoke(t, s, "", "operator", "revoke").Expect(t, exitcode.Usage, "stderr: which operator?")
	shimctl.Invoke(t, s, "", "operator", "revoke", "Alice").Expect(t, exitcode.Usage, "stderr: invalid operator name")
	shimctl.Invoke(t, s, "", "operator", "revoke", "alice.json").Expect(t, exitcode.OK,
		"stderr: warning: the credentials in the file alice.json are still valid if their operator is alice")
	if len(asked) != 3 || asked[0] != "alice" {
		t.Errorf("asked for %v", asked)
	}
}
