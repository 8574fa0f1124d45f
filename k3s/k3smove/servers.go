package k3smove

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"kineshim/internal/timers"
	"kineshim/k3s/k3sdata"
)

const (
	// announceTimeout is longer than the 15 s after which the key of a stopped API server expires.
	announceTimeout = 20 * time.Second
	// probeTimeout limits a connection to another server on the same site.
	probeTimeout = 2 * time.Second
)

// otherServers returns a cluster's servers without this one, and this one's addresses.
func (h *Host) otherServers(c *k3sdata.Cluster) (others []k3sdata.Node, own []string, err error) {
	name, err := h.K3s.NodeName()
	if err != nil {
		return nil, nil, err
	}
	local, err := net.InterfaceAddrs()
	if err != nil {
		return nil, nil, err
	}
	own = strings.Split(h.K3s.Setting("advertise-address")+","+h.K3s.Setting("node-external-ip"), ",")
	for _, a := range local {
		if n, ok := a.(*net.IPNet); ok && !n.IP.IsLoopback() {
			own = append(own, n.IP.String())
		}
	}
	for _, n := range c.Nodes {
		if n.Name == name || len(n.Addresses) > 0 && slices.Contains(own, n.Addresses[0]) {
			own = append(own, n.Addresses...)
		} else if n.Server {
			others = append(others, n)
		}
	}
	return others, own, nil
}

// liveAPIServers returns the addresses of the other API servers that use kineshim. It waits until
// each one's key has been renewed or has expired.
func (h *Host) liveAPIServers(ctx context.Context, c *k3sdata.Cluster) (live []string, err error) {
	_, own, err := h.otherServers(c)
	if err != nil {
		return nil, err
	}
	undecided, err := k3sdata.APIServers(ctx, h.Datastore)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(undecided, func(address string, _ int64) bool { return slices.Contains(own, address) })
	if len(undecided) > 0 {
		h.say("Checking whether k3s on %s uses kineshim. This takes up to %v.",
			strings.Join(slices.Sorted(maps.Keys(undecided)), " and "), announceTimeout)
	}
	for deadline := time.Now().Add(announceTimeout); len(undecided) > 0 && time.Now().Before(deadline); {
		if !timers.Sleep(ctx, pollInterval) {
			return nil, errors.New("interrupted")
		}
		now, err := k3sdata.APIServers(ctx, h.Datastore)
		if err != nil {
			return nil, err
		}
		maps.DeleteFunc(undecided, func(address string, revision int64) bool {
			if now[address] > revision {
				live = append(live, address)
			}
			return now[address] != revision
		})
	}
	slices.Sort(live)
	return live, nil
}

// requireNoOtherAPIServer refuses if another server's k3s uses kineshim.
func (h *Host) requireNoOtherAPIServer(ctx context.Context, c *k3sdata.Cluster) error {
	live, err := h.liveAPIServers(ctx, c)
	if len(live) > 0 {
		return refuse("k3s on %s still uses kineshim, and would continue as a separate cluster. "+
			"Stop it first, there: %s", strings.Join(live, " and "), stopCommand)
	}
	return err
}

// stopCommand keeps another server's k3s stopped, also after a reboot.
const stopCommand = "sudo systemctl disable --now k3s"

// requireStopped refuses if one of the servers accepts connections on k3s's port. It can't ask the
// old datastore: an etcd whose other members are stopped doesn't answer, and no key in it expires.
func (h *Host) requireStopped(ctx context.Context, servers []k3sdata.Node) error {
	running := make([]string, len(servers))
	var probes sync.WaitGroup
	for i, n := range servers {
		probes.Go(func() {
			for _, address := range n.Addresses {
				dialer := net.Dialer{Timeout: probeTimeout}
				if conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(address, h.apiPort())); err == nil {
					_ = conn.Close() // nothing was sent
					running[i] = n.Name + " (" + address + ")"
					return
				}
			}
		})
	}
	probes.Wait()
	if running = slices.DeleteFunc(running, func(s string) bool { return s == "" }); len(running) > 0 {
		return refuse("k3s still runs with the old datastore on %s, and what it writes would be lost. "+
			"Stop it first, there: %s", strings.Join(running, " and "), stopCommand)
	}
	return ctx.Err()
}

func names(nodes []k3sdata.Node) (all []string) {
	for _, n := range nodes {
		all = append(all, n.Name)
	}
	return all
}
