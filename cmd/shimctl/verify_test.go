package main

import (
	"encoding/json"
	"testing"

	"kineshim/proto"
)

// standbyDamaged is the paired cluster just after b has found damage.
func standbyDamaged() *proto.StatusResponse {
	st := paired()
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
		"intact": {paired(), intact, &proto.VerifyResponse{Node: "b", Result: proto.VerifyIntact}, exitFine, "intact",
			[]string{"a: intact\nb: intact, but the keys are unverified"}},
		"unknown": {paired(), unknown, &proto.VerifyResponse{Node: "b", Result: proto.VerifyIntact}, exitFailed,
			"unknown", []string{"a: NOT VERIFIED: it can't be reached"}},
		"damaged": {standbyDamaged(), intact, damaged, exitDamaged, "damaged",
			[]string{"b: DAMAGED (/data on /dev/sdb1): invalid page", "replaced automatically", "check the disk of b"}},
		"repaired already": {paired(), unknown, damaged, exitDamaged, "damaged",
			[]string{"replaced already", "check the disk of b (/data on /dev/sdb1)"}},
	} {
		t.Run(name, func(t *testing.T) {
			step := &proto.VerifyResponse{Node: "a", Progress: &proto.Progress{Step: "checking tables"}}
			s := []string{serve(t, &control{status: always(c.status), verify: []*proto.VerifyResponse{step, step, c.b, c.a}})}
			r := invoke(t, s, "", "verify")
			r.expect(t, c.code, c.says...)
			if r.stderr != "a: checking tables\n" {
				t.Errorf("progress without a terminal: %q", r.stderr)
			}
			r = invoke(t, s, "", "verify", "-o", "json")
			r.expect(t, c.code)
			var got struct {
				Result string
				Nodes  []struct{ Node, Result string }
			}
			if err := json.Unmarshal([]byte(r.stdout), &got); err != nil || got.Result != c.overall ||
				len(got.Nodes) != 2 || got.Nodes[1].Result != c.b.Result {
				t.Errorf("%v: %s", err, r.stdout)
			}
		})
	}
	cut := serve(t, &control{status: always(paired()), verify: []*proto.VerifyResponse{intact}})
	invoke(t, []string{cut}, "", "verify").expect(t, exitFailed, "stderr: didn't report both results")
}
