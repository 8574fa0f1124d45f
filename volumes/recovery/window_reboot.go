package recovery

import (
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/health/healthcode"
	"kineshim/restarts"
	"kineshim/workloads/rules"
)

const (
	// longestShutdown allows for the longest drain. A server that has run for longer after systemd accepted
	// its reboot was stopped by something else.
	longestShutdown = 10 * time.Minute
)

// restartStateFile is a variable for tests.
var restartStateFile = restarts.StateFile

func unfinishedReboot(ctx context.Context, kv etcdserverpb.KVClient) (restarts.WindowReboot, error) {
	return restarts.UnfinishedReboot(ctx, kv, restartStateFile)
}

// wasStoppedBy reports whether the update window's reboot is the last that is known of the other server.
// That is the only announced shutdown that permits a recovery, because no operator has asked for it.
func (f facts) wasStoppedBy(reboot restarts.WindowReboot) bool {
	if reboot.Instance == "" || reboot.Server != f.verdict.GetServer() {
		return false
	}
	return reboot.Instance == f.verdict.GetLastInstance() && f.renewed.Sub(reboot.At) <= longestShutdown
}

// daemonObstacle returns the verdict's obstacle, unless that is only the window's reboot.
func (f facts) daemonObstacle() string {
	if f.rebooted && f.verdict.GetOnlyStopped() {
		return ""
	}
	return f.verdict.GetObstacle()
}

// isOutOfService reports whether the other Node has a cordon or a shutdown that isn't from the window's reboot.
func (f facts) isOutOfService() bool {
	cordoned, why := f.other.Spec.Unschedulable, f.other.Annotations[rules.CordonedAnnotation]
	if !f.rebooted {
		return cordoned || rules.Expected(f.other)
	}
	return why != rules.ForShutdown && (cordoned || why != "")
}

// awaitsReboot reports whether the other server still has time to return from the window's reboot.
func (f facts) awaitsReboot() bool {
	return f.rebooted && f.verdict.GetConfirmedMs() < healthcode.RecoveryAfterReboot.Milliseconds()
}
