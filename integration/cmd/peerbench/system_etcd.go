package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
)

// quotaBytes limits etcd's database. Its own default, 2 GB, is too small for a million keys; 8 GiB
// is the most that it recommends.
const quotaBytes = 8 << 30

// etcd is an etcd cluster on this machine.
type etcd struct {
	servers
	dir            string
	clients, peers []string // host:port of each member
}

func startEtcd(ctx context.Context, dir string, members int) (system, error) {
	addresses, err := freeAddresses(2 * members)
	if err != nil {
		return nil, err
	}
	h := &etcd{servers: servers{}, dir: dir, clients: addresses[:members], peers: addresses[members:]}
	if _, err = h.restart(ctx); err == nil {
		err = waitServing(ctx, h.clients...) // all members, or the cluster is incomplete
	}
	return h, err
}

// restart also starts the members for the first time.
func (h *etcd) restart(context.Context) (_ string, err error) {
	for i := range h.peers {
		err = errors.Join(err, h.serve(i))
	}
	return h.clients[0], err
}

func etcdName(i int) string { return fmt.Sprintf("etcd%d", i) }

func (h *etcd) serve(i int) error {
	var initial []string
	for i, peer := range h.peers {
		initial = append(initial, etcdName(i)+"=http://"+peer)
	}

	name, client, peer := etcdName(i), "http://"+h.clients[i], "http://"+h.peers[i]
	return h.start(h.dir, name, "etcd", "--name", name, "--data-dir", h.dir+"/"+name,
		"--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer,
		"--initial-advertise-peer-urls", peer,
		"--initial-cluster", strings.Join(initial, ","), "--initial-cluster-state", "new", "--log-level", "warn",
		"--quota-backend-bytes", fmt.Sprint(int64(quotaBytes)))
}

func (h *etcd) kill() (err error) {
	for _, child := range h.servers {
		err = errors.Join(err, killChild(child))
	}
	return err
}

func (h *etcd) stop(ctx context.Context) error {
	var stopping errgroup.Group
	for _, child := range h.servers {
		stopping.Go(func() error { return terminate(ctx, child) })
	}
	return stopping.Wait()
}

func (h *etcd) signalLeader(ctx context.Context, signal syscall.Signal) (restart func() error, _ error) {
	leader, err := h.member(ctx, true)
	if err != nil {
		return nil, err
	}
	i := slices.Index(h.clients, leader)
	return h.signal(ctx, etcdName(i), signal, func() error { return h.serve(i) })
}

func (h *etcd) moveLeader(ctx context.Context) error {
	follower, err := h.member(ctx, false)
	if err != nil {
		return err
	}
	successor, err := status(ctx, follower)
	if err != nil {
		return err
	}
	leader, err := h.member(ctx, true)
	if err != nil {
		return err
	}

	return maintain(leader, func(m etcdserverpb.MaintenanceClient) error {
		_, err := m.MoveLeader(ctx, &etcdserverpb.MoveLeaderRequest{TargetID: successor.Header.MemberId})
		return err
	})
}

// defragment takes the members in turn, as etcdctl does, because each blocks its clients meanwhile.
func (h *etcd) defragment(ctx context.Context) error {
	for _, address := range h.clients {
		if err := defragmentAt(ctx, address); err != nil {
			return err
		}
	}
	return nil
}

func (*etcd) versions() (string, error) { return versionsIn("etcd", "go.etcd.io/etcd/server/v3") }

// member finds the leader, or a follower.
func (h *etcd) member(ctx context.Context, leads bool) (string, error) {
	for _, address := range h.clients {
		if s, err := status(ctx, address); err == nil && s.Leader != 0 && (s.Leader == s.Header.MemberId) == leads {
			return address, nil
		}
	}
	return "", fmt.Errorf("no member with leadership %t", leads)
}

func (h *etcd) address(ctx context.Context) (string, error) { return h.member(ctx, true) }

func (h *etcd) other(ctx context.Context) (string, func(), error) {
	if len(h.clients) == 1 {
		return "", nil, nil
	}
	address, err := h.member(ctx, false)
	return address, nil, err
}

func (h *etcd) problem(ctx context.Context) string { return unhealthy(ctx, h.clients...) }
