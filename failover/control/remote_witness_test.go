package control

import (
	"slices"
	"strings"
	"testing"

	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	pb "kineshim/proto"
)

func TestReplace_Placement(t *testing.T) {
	type request = pb.ReplaceRequest
	for name, tc := range map[string]struct {
		q                     *request
		wasRemote, wantRemote bool
		refusal               string
	}{
		"stays on site":       {q: &request{}},
		"stays remote":        {q: &request{}, wasRemote: true, wantRemote: true},
		"to another host":     {q: &request{Address: "hq:1"}, wasRemote: true, wantRemote: true},
		"out":                 {q: &request{Remote: true, Address: "hq:1"}, wantRemote: true},
		"out, to nowhere":     {q: &request{Remote: true}, refusal: "--raft"},
		"a user for a host":   {q: &request{Address: "me@hq:1"}, wasRemote: true, refusal: "not HOST"},
		"remote with a token": {q: &request{NoFile: true}, wasRemote: true, refusal: "| ssh vps sudo"},
		"back with a token":   {q: &request{OnSite: true, NoFile: true}, wasRemote: true},
		"back, to nowhere":    {q: &request{OnSite: true}, wasRemote: true, refusal: "--raft"},
	} {
		t.Run(name, func(t *testing.T) {
			before := recordtest.Solo()
			before.Members = slices.Clone(before.Members)
			if w := &before.Members[2]; tc.wasRemote {
				w.ServerID, w.Address = "w-"+record.RemoteMark+"1", "vps:443"
			}
			f, s := replacer(t, before)

			tc.q.Node = "w"
			r, err := s.Replace(t.Context(), tc.q)
			if err != nil || r.Done != (tc.refusal == "") || !strings.Contains(r.Reason, tc.refusal) {
				t.Fatalf("Replace() = %v, %v; want the refusal %q", r, err, tc.refusal)
			}

			after, _ := f.Store.Record()
			w, _ := after.Member("w")
			if changed := w != before.Members[2]; changed != r.Done || (changed && w.Remote() != tc.wantRemote) {
				t.Errorf("the witness is %+v; want remote %t", w, tc.wantRemote)
			}
		})
	}
}
