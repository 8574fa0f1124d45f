package integritycmd

import (
	"encoding/json"
	"testing"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
)

var shimctl = ShimctlWith(NewVerify)

// standbyDamaged is the paired cluster just after b has found damage.
func standbyDamaged() *proto.StatusResponse {
	st := Paired()
	b := st.Member("b").State
	b.DataDamaged, b.Integrity = true, &proto.Integrity{DamageScope: "keys", Disk: "/data on /dev/sdb1"}
	return st
}

func TestVerify_Results(t *testing.T) {
	verified := &proto.Integrity{KeysVerified: true}
	intact := &proto.VerifyResponse{Node: "a", Result: proto.VerifyIntact, Integrity: verified}
	unknown := &proto.VerifyResponse{Node: "a", Result: proto.VerifyUnknown, Reason: "it can't be reached"}
	damaged := &proto.VerifyResponse{Node: "b", Result: proto.VerifyDamaged, Reason: "invalid page",
		Integrity: standbyDamaged().Member("b").State.Integrity}
	for name, c := range map[string]struct {
		status  *proto.StatusResponse
		a, b    *proto.VerifyResponse
		code    int
		overall string
		says    []string
	}{
		"intact": {Paired(), intact, &proto.VerifyResponse{Node: "b", Result: proto.VerifyIntact}, exitcode.OK, "intact",
			[]string{"a: intact\nb: intact, but the keys are unverified"}},
		"unknown": {Paired(), unknown, &proto.VerifyResponse{Node: "b", Result: proto.VerifyIntact}, exitcode.Failed,
			"unknown", []string{"a: NOT VERIFIED: it can't be reached"}},
		"damaged": {standbyDamaged(), intact, damaged, exitcode.Damaged, "damaged",
			[]string{"b: DAMAGED (/data on /dev/sdb1): invalid page", "replaced automatically", "check the disk of b"}},
		"repaired already": {Paired(), unknown, damaged, exitcode.Damaged, "damaged",
			[]string{"replaced already", "check the disk of b (/data on /dev/sdb1)"}},
	} {
		t.Run(name, func(t *testing.T) {
			step := &proto.VerifyResponse{Node: "a", Progress: &proto.Progress{Step: "checking tables"}}
			s := []string{Serve(t, &FakeNode{OnStatus: Always(c.status),
				VerifyResults: []*proto.VerifyResponse{step, step, c.b, c.a}})}
			r := shimctl.Invoke(t, s, "", "verify")
			r.Expect(t, c.code, c.says...)
			if r.Stderr != "a: checking tables\n" {
				t.Errorf("progress without a terminal: %q", r.Stderr)
			}
			r = shimctl.Invoke(t, s, "", "verify", "-o", "json")
			r.Expect(t, c.code)
			var got struct {
				Result string
				Nodes  []struct{ Node, Result string }
			}
			if err := json.Unmarshal([]byte(r.Stdout), &got); err != nil || got.Result != c.overall ||
				len(got.Nodes) != 2 || got.Nodes[1].Result != c.b.Result {
				t.Errorf("%v: %s", err, r.Stdout)
			}
		})
	}
	cut := Serve(t, &FakeNode{OnStatus: Always(Paired()), VerifyResults: []*proto.VerifyResponse{intact}})
	shimctl.Invoke(t, []string{cut}, "", "verify").Expect(t, exitcode.Failed, "stderr: didn't report both results")
}
