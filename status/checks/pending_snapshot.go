package checks

import (
	"fmt"

	"kineshim/internal/damage/scope"
	"kineshim/internal/health"
	pb "kineshim/proto"
)

// This is the advice for a standby whose PostgreSQL needs the end of a transaction to start.

// awaitTransaction completes that standby's PostgresNotReady.
func (v view) awaitTransaction(c health.Condition, standby *pb.NodeStatus) health.Condition {
	name, primary := standby.GetName(), v.OtherData(standby.GetName())
	c = c.Because(name + ": " + standby.GetState().GetRoleReason())
	if !v.GetServing() {
		return c.Do(needsPrimary(primary, name))
	}

	return c.Wait("wait: "+name+" rejoins once a long transaction has ended on "+primary,
		fmt.Sprintf("let the application finish its long transaction on %s, or restart that application. "+
			"If there is none, read kineshim's log on %s (journalctl -u kineshim)", primary, name), "")
}

// standbyNeedsPrimary reports whether that standby is in sync, but can't take over from a primary that
// is down.
func (v view) standbyNeedsPrimary() bool {
	primary, standby := v.servers()
	if !standby.GetReachable() || !standby.GetInSync() || !standby.GetState().GetSnapshotPending() {
		return false
	}

	state := primary.GetState()
	lacksData := state.GetRole() == "absent" || state.GetRole() == "broken"
	cannotServe := state.GetStartFailed() || lacksData || damageOf(primary) > scope.Applications
	return !primary.GetReachable() || cannotServe
}

func needsPrimary(primary, standby string) string {
	return fmt.Sprintf("bring %s back into service: %s has restarted during a long transaction, "+
		"and can't take over automatically", primary, standby)
}
