package transfercmd

import (
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/internal/config"
	"kineshim/k3s/k3smove"
	"kineshim/kineshim/snapshot/transfer"
)

// NewMoveHost connects package k3smove to this machine and its node, which is nil if it is
// unreachable. incomplete allows an import without the writes that are only in etcd's WAL.
func NewMoveHost(a *command.App, machine k3shost.Host, n *client.Node, o k3smove.Options,
	incomplete bool) *k3smove.Host {
	h := &k3smove.Host{Options: o, Config: machine.Config, K3s: machine.K3s, Settings: machine.Settings,
		Out: a.Stdout, Confirm: a.Confirm}
	if n != nil {
		h.Datastore = &moveDatastore{etcdserverpb.NewKVClient(n.Conn), a, n, incomplete}
	}
	return h
}

// localK3s returns this machine, and whether its k3s uses the node as its datastore.
func localK3s(a *command.App, n *client.Node) (_ k3shost.Host, usesNode bool) {
	machine, err := k3shost.Load(a, config.DefaultNodeFile)
	if err != nil {
		return machine, false // doctor reports a configuration that can't be read
	}
	return machine, machine.Config.ControlSocket == n.Address && k3smove.UsesNode(machine.K3s, machine.Config)
}

// repairK3s repairs this machine's k3s after its datastore's keys have been replaced. It leaves a
// k3s with another datastore alone, such as during a trial. Failures are warnings: the data is
// restored.
func repairK3s(ctx context.Context, a *command.App, n *client.Node) (mayStart bool) {
	machine, usesNode := localK3s(a, n)
	if !usesNode {
		return true
	}
	fmt.Fprintln(a.Stdout)
	err := transfer.AwaitLoaded(ctx, etcdserverpb.NewKVClient(n.Conn))
	if err == nil {
		err = NewMoveHost(a, machine, n, k3smove.Options{}, false).RepairAfterRestore(ctx)
	}
	if err != nil {
		fmt.Fprintf(a.Stdout, "Warning: don't start k3s yet: %v\n", err)
	}
	fmt.Fprintln(a.Stdout, "Before you start k3s on the other server, run there: sudo shimctl k3s repair")
	return err == nil
}
