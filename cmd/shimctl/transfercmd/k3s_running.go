package transfercmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3smove"
)

const stopK3sFirst = `Before you continue, make sure that it is stopped on both servers: sudo systemctl stop k3s
Otherwise it keeps the replaced data in its caches, and may exit. You must then restart it.
`

// RunningK3sWarning is for the preview of a command that replaces all keys. It returns "" if no k3s
// uses the datastore. It is no refusal, because scripts may restart k3s afterwards instead.
func RunningK3sWarning(ctx context.Context, a *command.App, n *client.Node) string {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()

	// systemd also knows of a k3s that is still starting.
	if machine, usesNode := localK3s(a, n); usesNode && NewMoveHost(a, machine, n, k3smove.Options{}, false).MayRun(ctx) {
		return "\nWarning: k3s IS RUNNING on this server.\n" + stopK3sFirst
	}

	// An API server's key expires 15 s after its last renewal.
	servers, err := k3sdata.APIServers(ctx, etcdserverpb.NewKVClient(n.Conn))
	switch {
	case err != nil:
		return fmt.Sprintf("\nWarning: can't check whether k3s is running: %v\n%s",
			client.ExplainCallError(n.Address, err), stopK3sFirst)
	case len(servers) > 0:
		return fmt.Sprintf("\nWarning: k3s IS RUNNING on %s, or was in the last 15 s.\n%s",
			strings.Join(slices.Sorted(maps.Keys(servers)), " and "), stopK3sFirst)
	}
	return ""
}
