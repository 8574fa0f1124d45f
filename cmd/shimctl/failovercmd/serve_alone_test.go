package failovercmd

import (
	"testing"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
)

// lastOne is node b as the last remaining node. It returns the preview, and then serves.
func lastOne(preview *proto.PreviewAloneResponse, asked *[]*proto.ServeAloneRequest) *FakeNode {
	st := Paired()
	st.Node, st.Primary, st.Epoch = "b", "b", 5
	st.Member("b").State.GateOpen = true
	preview.Confirm = "token"
	preview.Others = []*proto.LostMember{{Name: "a", Role: "data", Address: "10.0.0.1:7001", ServerId: "a-1"},
		{Name: "w", Role: "witness", Address: "10.0.0.3:7001", ServerId: "w-1"}}
	return &FakeNode{OnStatus: Always(st), AlonePreview: preview,
		OnServeAlone: func(q *proto.ServeAloneRequest) *proto.ServeAloneResponse {
			*asked = append(*asked, q)
			return &proto.ServeAloneResponse{Done: true, Epoch: 5}
		}}
}

func TestServeAlone_ShowsLossAndConfirms(t *testing.T) {
	for name, tc := range map[string]struct {
		preview *proto.PreviewAloneResponse
		stdin   string
		args    []string
		code    int
		says    []string
		asked   bool
	}{
		"safe": {&proto.PreviewAloneResponse{Possible: true, Primary: "a", InSync: []string{"a", "b"},
			Safe: true, OtherSilentMs: 61000, Epoch: 4}, "serve alone\n", nil, exitcode.OK,
			[]string{"a was the primary in epoch 4", "on a and b", "no known writes", "1 min 1 s ago",
				"10.0.0.1:7001 (a-1)", "w          witness  10.0.0.3:7001", "b is serving alone: epoch 5"}, true},
		"the solo primary itself": {&proto.PreviewAloneResponse{Possible: true, Primary: "b",
			InSync: []string{"b"}, Safe: true, OtherSilentMs: -1}, "serve alone\n", nil, exitcode.OK,
			[]string{"Lost: nothing, unless a has been force-promoted since"}, true},
		"loss known": {&proto.PreviewAloneResponse{Possible: true, Primary: "a", InSync: []string{"a"},
			LossKnown: true, LossBytes: 4096, LossMs: 3000, OtherSilentMs: 5000},
			"serve alone\n", []string{"--force"}, exitcode.OK,
			[]string{"4.0 KiB of WAL (4096 bytes), the last 3.0 s of writes"}, true},
		"loss not known": {&proto.PreviewAloneResponse{Possible: true, Primary: "a", InSync: []string{"a"},
			OtherSilentMs: -1}, "serve alone\n", []string{"--force"}, exitcode.OK, []string{"UNKNOWN"}, true},
		"void": {&proto.PreviewAloneResponse{Possible: true, Primary: "b", InSync: []string{"b"}, OtherSilentMs: -1,
			Verdict: &proto.Verdict{Breach: "superseded", By: "a-7", Why: "an operator has given this voter up",
				AtUnixMilli: 1_800_000_000_000}}, "serve alone\n", []string{"--force"}, exitcode.OK,
			[]string{"EXCLUDED FROM THE CLUSTER by a-7 at 2027-01-15", "an operator has given this voter up",
				"the cluster has continued without b"}, true},
		"no force": {&proto.PreviewAloneResponse{Possible: true, Primary: "a", InSync: []string{"a"}},
			"serve alone\n", nil, exitcode.Unsafe, []string{"UNKNOWN", "stderr: add --force"}, false},
		"nothing typed": {&proto.PreviewAloneResponse{Possible: true, Primary: "b", InSync: []string{"b"}, Safe: true},
			"", nil, exitcode.Failed, []string{"stderr: nothing has changed"}, false},
		"something else": {&proto.PreviewAloneResponse{Possible: true, Primary: "b", InSync: []string{"b"}, Safe: true},
			"yes\n", nil, exitcode.Failed, []string{"stderr: nothing has changed"}, false},
		"only a look": {&proto.PreviewAloneResponse{Possible: true, Primary: "b", InSync: []string{"b"}, Safe: true},
			"serve alone\n", []string{"--dry-run"}, exitcode.OK, []string{"Nothing has changed."}, false},
		"refused": {&proto.PreviewAloneResponse{Reason: "there is a majority"}, "serve alone\n",
			nil, exitcode.Unsafe, []string{"stderr: nothing has changed: there is a majority"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			var asked []*proto.ServeAloneRequest
			s := Serve(t, lastOne(tc.preview, &asked))
			shimctl.Invoke(t, []string{s}, tc.stdin, append([]string{"serve", "--alone"}, tc.args...)...).Expect(t, tc.code,
				tc.says...)
			if tc.asked != (len(asked) == 1) {
				t.Fatalf("asked for %v", asked)
			}
			if tc.asked && (asked[0].Confirm != "token" || asked[0].Operator == "" || asked[0].Force != !tc.preview.Safe) {
				t.Errorf("asked for %v", asked)
			}
		})
	}
	shimctl.Invoke(t, nil, "", "serve").Expect(t, exitcode.Usage, "stderr: needs --alone")
}
