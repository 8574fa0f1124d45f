package k3smove

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"

	"kineshim/k3s/k3sdata"
)

// etcdPorts are those of k3s's embedded etcd: clients, peers, metrics and HTTP.
var etcdPorts = []string{"2379", "2380", "2381", "2382"}

const leftHeader = "# k3s has left kineshim. Keep this file: it has the cluster's tokens.\n"

// Leave moves all keys from kineshim into k3s's SQLite database or, with toEtcd, its embedded etcd.
// kineshim's data stays as it is.
func (h *Host) Leave(ctx context.Context, toEtcd bool) error {
	last, unlock, err := h.begin(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if finished, err := h.resume(ctx, last, leaveCommand); finished || err != nil {
		return err
	}
	if !UsesNode(h.K3s, h.Config) {
		return refuse("k3s on this server doesn't use kineshim")
	}
	if h.Datastore == nil {
		return errors.New("kineshim is unreachable: when shimctl status shows that it is available, run this again")
	}
	c, err := k3sdata.Read(ctx, h.Datastore)
	if err != nil {
		return err
	}
	if c.Unreadable != nil {
		return refuse("the cluster's servers are unknown: %v", c.Unreadable)
	}
	if c.UID == "" {
		return refuse("kineshim has no Kubernetes cluster to export")
	}
	e, err := h.editsForLeaving(toEtcd)
	if err != nil {
		return err
	}
	others, _, err := h.otherServers(c)
	if err != nil {
		return err
	}
	var running Refusal
	if err = h.requireNoOtherAPIServer(ctx, c); h.DryRun && errors.As(err, &running) {
		h.say("Warning: %s", string(running))
	} else if err != nil {
		return err
	}
	j := &journal{Command: leaveCommand, UID: c.UID, Etcd: toEtcd, Others: names(others),
		StopsKineshim: toEtcd && h.holdsEtcdPort()}
	h.reportRemains(ctx, j)
	if ok, err := h.agree(ctx, leaveCommand,
		"Stop k3s. The API is unavailable from here on; pods keep running.",
		"Back up "+h.K3s.ServerDir+" and k3s's configuration.",
		"Export Kubernetes' data to "+h.dbPath("state.db")+".",
		"Remove the datastore settings from "+strings.Join(e.paths(), ", ")+", and keep the tokens.",
		when(toEtcd, "Set cluster-init, so that k3s moves the data into a new embedded etcd."),
		when(j.StopsKineshim, "Stop and disable kineshim on this server, because etcd needs its port."),
		"Start k3s, and verify it. If any step fails, go back to kineshim."); !ok {
		return err
	}
	if err = h.move(ctx, j, e.paths(), func() error { return h.switchToOwn(ctx, j, c, e) }); err == nil {
		h.reportLeft(ctx, j)
	}
	return err
}

// editsForLeaving keeps the rest of the drop-in: k3s still needs its tokens and addresses.
func (h *Host) editsForLeaving(toEtcd bool) (edits, error) {
	e, err := h.editsWithout(datastoreFlags...)
	if err != nil {
		return nil, err
	}
	text, edited := e[h.K3s.DropIn]
	if !edited {
		b, err := os.ReadFile(h.K3s.DropIn)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		text = string(b)
	}
	if !edited && !toEtcd {
		return e, nil
	}
	settings := slices.DeleteFunc(strings.Split(text, "\n"),
		func(line string) bool { return line == "" || line[0] == '#' })
	if toEtcd {
		settings = append(settings, "cluster-init: true")
	}
	e[h.K3s.DropIn] = leftHeader + strings.Join(settings, "\n") + "\n"
	return e, nil
}

func (h *Host) holdsEtcdPort() bool {
	addresses := []string{h.Config.HTTPListen}
	for _, a := range h.Config.ClientAddresses() {
		addresses = append(addresses, a.HostPort)
	}
	return slices.ContainsFunc(addresses, func(address string) bool {
		_, port, _ := net.SplitHostPort(address) // it has been validated, or is unset
		return slices.Contains(etcdPorts, port)
	})
}

// switchToOwn is the part of leaving during which k3s is stopped.
func (h *Host) switchToOwn(ctx context.Context, j *journal, c *k3sdata.Cluster, e edits) error {
	if err := h.requireNoOtherAPIServer(ctx, c); err != nil { // the confirmation may have taken a long time
		return err
	}
	if err := h.retireDatastore(j); err != nil {
		return err
	}
	if err := h.Datastore.Export(ctx, h.dbPath("state.db")); err != nil {
		return err
	}
	h.say("Configuring k3s.")
	if err := errors.Join(e.write(), h.reinspect()); err != nil {
		return err
	}
	if h.K3s.Endpoint != "" {
		return fmt.Errorf("%s still sets datastore-endpoint: remove it", h.K3s.EndpointFrom)
	}
	if j.StopsKineshim {
		h.say("Stopping kineshim.")
		return h.do(ctx, "disable --now "+kineshimUnit)
	}
	return nil
}

func (h *Host) reportLeft(ctx context.Context, j *journal) {
	datastore := "SQLite"
	if j.Etcd {
		datastore = "embedded etcd"
	}
	h.say("\nk3s on this server now uses %s, with Kubernetes' data. kineshim's copy is no longer updated.", datastore)
	h.reportRemains(ctx, j)

	h.say("\nNext:")
	if len(j.Others) > 0 {
		h.say("  Keep k3s stopped on %[1]s, and remove it: sudo k3s kubectl delete node %[1]s", strings.Join(j.Others, " "))
	}
	if j.Etcd {
		h.say("  k3s has renumbered the revisions: %s.", restartClients)
	}
	h.say("  Point agents and kubectl at this server's own address, port %s.\n"+
		"  Uninstall kineshim and raftwitness: see docs/operate/remove.md.\n"+
		"  Delete %s when you are sure. It contains k3s's keys.", h.apiPort(), j.dir)
}
