package main

import (
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/k3smove"
	"kineshim/internal/config"
)

// moveHost takes nil for a node that is unreachable.
func (a *app) moveHost(machine k3sHost, n *node, f moveFlags) *k3smove.Host {
	h := &k3smove.Host{Options: f.Options, Config: machine.cfg, K3s: machine.k3s, Settings: machine.settings,
		Out: a.stdout, Confirm: a.confirm}
	if n != nil {
		h.Datastore = &moveDatastore{etcdserverpb.NewKVClient(n.conn), a, n, f.incomplete}
	}
	return h
}

// repairK3s repairs this machine's k3s after its datastore's keys have been replaced. It leaves a k3s
// with another datastore alone, such as during a trial. Failures are warnings: the data is restored.
func (a *app) repairK3s(ctx context.Context, n *node) (mayStart bool) {
	machine, err := a.loadK3sHost(config.DefaultNodeFile)
	if err != nil || machine.cfg.ControlSocket != n.socket || !k3smove.UsesNode(machine.k3s, machine.cfg) {
		return true // doctor reports a configuration that can't be read
	}
	fmt.Fprintln(a.stdout)
	reloaded := &target{kv: etcdserverpb.NewKVClient(n.conn), next: []byte{0}}
	if _, err = reloaded.read(ctx); err == nil {
		err = a.moveHost(machine, n, moveFlags{}).RepairAfterRestore(ctx)
	}
	if err != nil {
		fmt.Fprintf(a.stdout, "Warning: don't start k3s yet: %v\n", err)
	}
	fmt.Fprintln(a.stdout, "Before you start k3s on the other server, run there: sudo shimctl k3s repair")
	return err == nil
}
