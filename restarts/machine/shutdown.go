package machine

import (
	"context"
	"time"

	"kineshim/internal/process/service"
	"kineshim/internal/rootjob"
	"kineshim/proto"
)

// poweroffTimeout is short, because a UPS may be running out.
const poweroffTimeout = 3 * time.Second

// NeededBecause returns why the datastore depends on the node that has responded; "" if it doesn't.
func NeededBecause(st *proto.StatusResponse) string {
	switch {
	case st.GetPrimary() == st.GetNode():
		return "it is the primary"
	case !st.GetServing():
		return "the datastore is unavailable"
	case st.GetMode() != proto.ModeSolo && !st.Member(st.WitnessName()).GetReachable():
		return "the primary needs its vote, because the witness is unreachable"
	}
	return ""
}

// CancelRebootAtPoweroff keeps a poweroff that has overtaken the update window's reboot, as while an
// inhibitor delays that, from permitting a recovery. Call it while the machine is shutting down.
func CancelRebootAtPoweroff(ctx context.Context, d *rootjob.Daemon) error {
	ctx, cancel := context.WithTimeout(ctx, poweroffTimeout)
	defer cancel()
	if service.MachineIsRebooting(ctx) {
		return nil
	}

	s := Server{Daemon: d}
	instance := d.Status.Member(d.Self()).GetState().GetInstance()
	return s.Store().CancelForPoweroff(ctx, d.Self(), instance)
}
