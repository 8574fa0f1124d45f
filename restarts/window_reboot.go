package restarts

import (
	"context"
	"encoding/json"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sdata"
)

// RebootKey has the latest WindowReboot, as JSON. It isn't part of the request, from which 0.6.0 would
// drop it.
const RebootKey = "/kineshim/restart/reboot"

// WindowReboot is a reboot that the update window has begun, just after a backup of the server's opted-in
// claims. If the server never returns from it, those may be recovered. It is a stored format.
type WindowReboot struct {
	Request string `json:"request"`
	Cluster string `json:"cluster"`
	Server  string `json:"server"`
	// Instance identifies the kineshim process that the reboot stops.
	Instance string `json:"instance"`
	// At is when systemd accepted the reboot, by that server's clock.
	At time.Time `json:"at"`
}

// excusesBackup reports whether a condition is a failed backup that must not hold up the window's reboot.
func (q Request) excusesBackup(c health.Condition) bool {
	t, begun := q.find(Begun)
	return c.Code == healthcode.VolumeBackupFailed && q.Unattended && begun && t.Action == Reboot
}

// loadReboot returns the zero value for a key that is missing or invalid.
func loadReboot(ctx context.Context, kv etcdserverpb.KVClient) (r WindowReboot, _ error) {
	value, err := k3sdata.Value(ctx, kv, RebootKey)
	if err != nil || json.Unmarshal(value, &r) != nil {
		return WindowReboot{}, err
	}
	return r, nil
}

// CancelForPoweroff cancels the request if a poweroff has overtaken the WindowReboot of this kineshim
// instance. A restore could undo a deletion of the key, but the other server remembers a cancellation.
func (s Store) CancelForPoweroff(ctx context.Context, server, instance string) error {
	r, err := loadReboot(ctx, s.KV)
	if err != nil || r.Server != server || r.Instance != instance {
		return err
	}

	_, err = s.Cancel(ctx, "whoever has switched "+server+" off")
	return err
}

// UnfinishedReboot returns the window's reboot whose turn is still begun, unless its request was canceled.
// The zero value is none. stateFile is this server's StateFile.
func UnfinishedReboot(ctx context.Context, kv etcdserverpb.KVClient, stateFile string) (none WindowReboot, _ error) {
	r, err := loadReboot(ctx, kv)
	if err != nil || r.Request == "" {
		return none, err
	}

	value, err := k3sdata.Value(ctx, kv, RequestKey)
	if err != nil {
		return none, err
	}

	// An invalid request or a damaged file has its own alarm, and must not prevent other recoveries.
	q, invalid := Store{Cluster: r.Cluster}.parse(value)
	m, damaged := loadMemory(stateFile)
	if invalid != nil || damaged != nil {
		return none, nil
	}

	t, _ := q.find(Begun)
	isItsTurn := q.ID == r.Request && t.Server == r.Server && t.Instance == r.Instance
	isCurrent := q.Canceled == "" && m.Current == q.ID // a restore may have undone the cancellation
	if !isItsTurn || !isCurrent {
		return none, nil
	}
	return r, nil
}
