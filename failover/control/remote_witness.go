package control

import (
	"kineshim/internal/cli/witnesspipe"
	"kineshim/internal/record"
	pb "kineshim/proto"
)

// becomesRemote reports whether the member's successor is a remote witness. That changes only on request.
func becomesRemote(old record.Member, q *pb.ReplaceRequest) bool {
	return q.Remote || (old.Remote() && !q.OnSite)
}

// placementRefusal returns why the member's successor can't be where the request puts it; "" if it can.
func placementRefusal(old record.Member, q *pb.ReplaceRequest) string {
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
