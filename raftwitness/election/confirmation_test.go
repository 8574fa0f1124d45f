package election

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestVoter_AcceptsHeartbeatsForReadsInItsTermWithoutAPromise(t *testing.T) {
	v := newVoterTest(t)
	for term, want := range map[uint64]bool{4: false, 5: true, 6: false} {
		req := &raft.AppendEntriesRequest{RPCHeader: v.header("b"), Term: term}
		//lint:ignore SA1019 see readMark
		req.Leader = readMark

		answer, _ := v.ask(req)
		if resp := answer.Response.(*raft.AppendEntriesResponse); resp.Success != want || resp.Term != 5 {
			t.Errorf("a heartbeat of term %d: success %v in term %d; want %v in term 5", term, resp.Success, resp.Term, want)
		}
	}

	if holder := v.PromisedTo(); holder != "" {
		t.Errorf("the voter has made a promise to %s, which would delay a failover", holder)
	}
}

func TestConfirm_AllocatesNothing(t *testing.T) {
	v := newVoterTest(t)
	v.confirmations.next.Load().end(5)

	allocations := testing.AllocsPerRun(100, func() {
		if err := v.Confirm(t.Context(), 5); err != nil {
			t.Errorf("Confirm() = %v", err)
		}
	})
	if allocations != 0 {
		t.Errorf("Confirm() allocates %v times", allocations)
	}
}
