package transfercmd

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/k3s/k3sdata"
	"kineshim/kineshim/snapshot/transfer"
	"kineshim/restarts"
	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/workloads/identity"
	"kineshim/workloads/images"
)

// requestTimeout limits the reads of the cluster's settings and databases.
const requestTimeout = 10 * time.Second

// switchKeys exist while volume backups, pod moves, image pulls and the update window are on.
var switchKeys = []string{volumes.SettingKey, identity.Key, images.SettingKey, restarts.WindowKey}

const (
	podMovesWarning = `Warning: the new data lacks kineshim's service account, so a failed server's pods will not move.
  Afterwards, when k3s is running, run: sudo shimctl workloads enable
`
	unknownSwitchesWarning = `Warning: can't read which features are enabled: %v
  Afterwards, when k3s is running, enable those that you use:
    sudo shimctl backup setup --volumes
    sudo shimctl workloads enable
    sudo shimctl images enable
    sudo shimctl maintenance window DAY HH:MM-HH:MM ZONE
`
	unknownVolumesWarning = `Warning: can't check the volumes: %v
  If one has moved since the new data was saved, start k3s first on the server that has its files.
`
)

// protection is what must survive when all keys are replaced. The zero value keeps nothing.
type protection struct {
	// switches are the keys that the new data lacks. They are uploaded as part of it, so that an
	// interruption can't leave them off, whichever release the primary runs.
	switches map[string][]byte
	volumes  guard.Kept
}

// readProtection compares the live data with the new data. It prints its warnings at once, because
// shimctl may be killed once the upload has begun. Only unreadable new data is an error.
func readProtection(ctx context.Context, a *command.App, kv etcdserverpb.KVClient,
	data transfer.Data) (protection, error) {
	p := protection{switches: map[string][]byte{}}
	absent, err := data.AbsentKeys(ctx, switchKeys)
	if err != nil {
		return p, err
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var unread error
	for _, key := range absent {
		value, err := k3sdata.Value(ctx, kv, key)
		switch {
		case err != nil:
			unread = err
		case value == nil:
		case key == identity.Key: // its token is only valid with the replaced data
			fmt.Fprint(a.Stdout, podMovesWarning)
		default:
			p.switches[key] = value
			fmt.Fprintf(a.Stdout, "Keeping the setting %s, which the new data lacks.\n", key)
		}
	}
	if unread != nil {
		fmt.Fprintf(a.Stdout, unknownSwitchesWarning, unread)
	}

	if p.volumes, err = guard.Keep(ctx, kv); err != nil {
		fmt.Fprintf(a.Stdout, unknownVolumesWarning, err)
	}
	return p, nil
}

// putBackVolumes records again where the volumes' files are. A failure is a warning: the data is restored.
func (p protection) putBackVolumes(ctx context.Context, a *command.App, kv etcdserverpb.KVClient) {
	if p.volumes.Empty() {
		return
	}

	stop := a.NewProgress("waiting for the primary to load the data").Elapsed()
	err := transfer.AwaitLoaded(ctx, kv)
	stop()

	if err == nil {
		err = p.volumes.PutBack(ctx, kv, a.Stdout)
	}
	if err != nil {
		fmt.Fprintf(a.Stdout, unknownVolumesWarning, err)
	}
}
