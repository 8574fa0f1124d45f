package failovercmd

import (
	"strings"
	"testing"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
)

func TestAcceptLoss_ShowsLossAndConfirms(t *testing.T) {
	for name, c := range map[string]struct {
		stdin, args, refusal, failure string
		code                          int
		says                          []string
		accepted                      bool
	}{
		"confirmed": {stdin: "accept loss\n", accepted: true,
			says: []string{"Found: invalid page", "on b is then OVERWRITTEN", "promote b --force", "a is serving"}},
		"wrong phrase": {stdin: "serve alone\n", code: exitcode.Failed, says: []string{"stderr: nothing has changed"}},
		"dry run":      {stdin: "accept loss\n", args: "--dry-run", says: []string{"Nothing has changed."}},
		"refused": {stdin: "accept loss\n", refusal: "b has an intact copy", code: exitcode.Unsafe,
			says: []string{"stderr: b has an intact copy"}},
		"failed": {stdin: "accept loss\n", failure: "can't be salvaged", code: exitcode.Failed, accepted: true,
			says: []string{"stderr: can't be salvaged"}},
		"with --alone": {stdin: "accept loss\n", args: "--alone", code: exitcode.Usage},
		"with --force": {stdin: "accept loss\n", args: "--force", code: exitcode.Usage},
	} {
		t.Run(name, func(t *testing.T) {
			accepted := false
			s := Serve(t, &FakeNode{OnStatus: Always(Paired()),
				OnAcceptLoss: func(q *proto.AcceptLossRequest) *proto.AcceptLossResponse {
					reason := c.refusal
					if !q.Check {
						accepted, reason = true, c.failure
					}
					return &proto.AcceptLossResponse{Done: reason == "", Reason: reason, Damage: "invalid page"}
				}})
			shimctl.Invoke(t, []string{s}, c.stdin, strings.Fields("serve --accept-loss "+c.args)...).Expect(t, c.code,
				c.says...)
			if accepted != c.accepted {
				t.Errorf("accepted: %v", accepted)
			}
		})
	}
}
