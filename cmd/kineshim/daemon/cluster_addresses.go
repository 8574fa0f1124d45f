package daemon

import (
	"context"
	"net"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/databases/plaintext"
	"kineshim/internal/timers"
	"kineshim/k3s/k3sdata"
)

// listAddressesEvery is how soon a new address of this machine is known on both servers.
const listAddressesEvery = 10 * time.Second

func (n *node) plainTextPolicy() *plaintext.Policy {
	datastore := etcdserverpb.NewKVClient(n.endpoint.OwnConn())
	return plaintext.NewPolicy(n.plainTextAddresses, func(ctx context.Context) ([]string, error) {
		return k3sdata.Addresses(ctx, datastore)
	})
}

// plainTextAddresses returns the addresses of both servers, and those in the configuration. The other
// server's last report counts, because its pods keep running while its kineshim is stopped.
func (n *node) plainTextAddresses() []string {
	all := slices.Concat(n.listedAddresses(), n.agent.State().Peer.Last.GetAddresses(),
		n.config.Current().Applications.PlainTextFrom)
	for _, v := range n.vips.States() {
		all = append(all, v.Address)
	}

	for _, address := range n.dialedAddresses() {
		host, _, err := net.SplitHostPort(address)
		if err != nil { // the witness has only a Raft address
			continue
		}
		all = append(all, host)
		for _, ip := range n.hosts.Known(host) {
			all = append(all, ip.String())
		}
	}
	return all
}

// listAddresses keeps listedAddresses current. The agent reports them, and must not wait for the kernel.
func (n *node) listAddresses(ctx context.Context) {
	for {
		own, err := n.ownAddresses()
		if err != nil {
			n.log.Warn("can't list this machine's addresses; keeping the previous list", "error", err)
		} else {
			own = slices.DeleteFunc(own, func(ip string) bool { return !net.ParseIP(ip).IsGlobalUnicast() })
			n.addresses.Store(&own)
		}

		if !timers.Sleep(ctx, timers.Align(listAddressesEvery)) {
			return
		}
	}
}

func (n *node) listedAddresses() []string {
	if all := n.addresses.Load(); all != nil {
		return *all
	}
	return nil
}
