package control

import (
	"fmt"

	"kineshim/failover/datanode"
	"kineshim/internal/cli/witnesspipe"
	"kineshim/internal/record"
	pb "kineshim/proto"
)

// becomesRemote reports whether the member's successor is a remote witness. That changes only on request.
func becomesRemote(old record.Member, q *pb.ReplaceRequest) bool {
	return q.Remote || (old.Remote() && !q.OnSite)
}

// placementRefusal returns why the member's successor can't be where the request puts it; "" if it can.
func placementRefusal(v *datanode.View, old record.Member, q *pb.ReplaceRequest) string {
	remote := becomesRemote(old, q)
	moves := remote != old.Remote()
	tokenFindsAddress := !remote && q.NoFile

	switch {
	case remote && old.Role != record.Witness:
		return "only the witness can be remote"
	case moves && q.Address == "" && !tokenFindsAddress:
		return "the witness moves, so add its new address: --raft HOST[:PORT]"
	case !remote:
		return ""
	}

	// A lost server's successor is checked when it joins.
	other, _ := v.In.Record.Member(v.Other)
	switch {
	case other.Lost:
	case v.Peer.Last == nil:
		return v.Other + " has not reported its version yet: see shimctl status, and run this again"
	case !v.Peer.Last.SupportsRemoteWitness:
		return fmt.Sprintf("a remote witness needs 0.6.0 or later on both servers: upgrade %s first, "+
			"or use a witness on site (--on-site)", v.Other)
	}

	address := old.Address
	if q.Address != "" {
		address = q.Address
		if _, err := witnesspipe.ParseAddress(address); err != nil {
			return err.Error()
		}
	}
	if q.NoFile {
		return "a remote witness can't join with a token. For a witness on site, add --on-site. Otherwise, run: " +
			witnesspipe.Command(address, q.Alive)
	}
	return ""
}
