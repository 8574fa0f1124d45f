package checks

import (
	"cmp"
	"fmt"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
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

// RefusedServer returns the server that the reporting one refuses for its version, if there is one.
func RefusedServer(st *pb.StatusResponse) (_ observed.RefusedVersion, found bool) {
	other := st.Member(st.OtherData(st.GetNode()))
	if healthcode.Exclusion(other.GetExclusion()) != healthcode.TooOld {
		return observed.RefusedVersion{}, false
	}
	return observed.RefusedVersion{
		Server: other.GetName(), Version: other.GetVersion(), Serving: other.GetState().GetGateOpen(),
	}, true
}

func (v view) current(n *pb.NodeStatus) health.Condition {
	if refused, ok := RefusedServer(v.StatusResponse); ok && refused.Server == n.GetName() {
		return health.Fail(healthcode.MemberOutdated, n.GetName(), refused)
	}
	return health.FailIf(n.IsOutdated(v.StatusResponse), healthcode.MemberOutdated, n.GetName(),
		observed.OutdatedMember{})
}
