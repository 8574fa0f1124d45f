package upgradecmd

import (
	"regexp"

	"kineshim/internal/cli/witnesspipe"
	"kineshim/proto"
)

// beforeRemoteWitness matches the versions that can't use a remote witness.
var beforeRemoteWitness = regexp.MustCompile(`^0\.[0-5]\.`)

// remoteWitnessBlockers is restartBlockers where a remote witness meets a version that can't use it.
func remoteWitnessBlockers(st *proto.StatusResponse, u upgrade) (why []string, decided bool) {
	if !st.Member(st.WitnessName()).GetRemote() {
		return nil, false
	}
	if to := u.Version; beforeRemoteWitness.MatchString(to) {
		return []string{"the witness is remote, so failover would never be armed with " + to +
			": first bring it on site (" + witnesspipe.Manual + ")"}, true
	}

	// Failover isn't armed until the older server is upgraded, so that step must not wait for it.
	rolledBack := false
	atRest := st.GetServing() && st.GetSynchronous() && st.GetBusy() == ""
	for _, n := range st.GetNodes() {
		rolledBack = rolledBack || (n.GetState() != nil && !n.GetState().GetSupportsRemoteWitness())
		atRest = atRest && n.GetReachable()
	}
	return nil, rolledBack && atRest
}
