package checks

import (
	"cmp"
	"fmt"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/version"
	pb "kineshim/proto"
)

// RequireRecentVersions fails while a running member last reported a version before version.Oldest.
// A stopped member doesn't count, so that an upgrade with all members stopped is possible.
func RequireRecentVersions(st *pb.StatusResponse) error {
	var tooOld []string
	for _, n := range st.GetNodes() {
		reported := cmp.Or(n.GetVersion(), n.GetState().GetVersion())
		hasReported := reported != "" || n.GetLevel() != 0
		if n.GetReachable() && hasReported && version.IsTooOld(reported) {
			tooOld = append(tooOld, version.Describe(n.GetName(), reported))
		}
	}

	if len(tooOld) == 0 {
		return nil
	}
	return fmt.Errorf("%s. Upgrade through %s, or with all members stopped: "+
		"see docs/operate/upgrade.md#from-an-older-release", strings.Join(tooOld, "; "), version.Oldest)
}

// RefusedServer returns the server that the reporting one refuses for its version; nil if there is none.
func RefusedServer(st *pb.StatusResponse) *pb.NodeStatus {
	if other := st.Member(st.OtherData(st.GetNode())); healthcode.Exclusion(other.GetExclusion()) == healthcode.TooOld {
		return other
	}
	return nil
}

// UpgradeRefused is the remedy for RefusedServer.
func UpgradeRefused(server *pb.NodeStatus) string {
	remedy := version.Remedy(server.GetName())
	if server.GetState().GetGateOpen() {
		return remedy + ". The datastore is unavailable meanwhile"
	}
	return remedy
}

func (v view) current(n *pb.NodeStatus) health.Condition {
	name := n.GetName()
	outdated := health.Fail(healthcode.MemberOutdated, name, nil).Say("%s runs a version that is too old.", name)

	switch {
	case n == RefusedServer(v.StatusResponse):
		return outdated.Because(version.Describe(name, n.GetVersion())).Do(UpgradeRefused(n))
	case n.IsOutdated(v.StatusResponse):
		return outdated.Do(fmt.Sprintf(
			"install the other members' version on %s and restart it, so that it can rejoin (shimctl upgrade-check)", name))
	}
	return health.Pass(healthcode.MemberOutdated, name)
}
