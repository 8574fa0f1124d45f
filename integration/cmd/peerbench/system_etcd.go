package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kineshim/testkit/program"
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
	var initial []string
	for i, peer := range h.peers {
		initial = append(initial, fmt.Sprintf("etcd%d=http://%s", i, peer))
	}
	for i, peer := range h.peers {
		name, client, peer := fmt.Sprintf("etcd%d", i), "http://"+h.clients[i], "http://"+peer
		err = errors.Join(err, h.start(h.dir, name, "etcd", "--name", name, "--data-dir", h.dir+"/"+name,
			"--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer,
			"--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(initial, ","), "--initial-cluster-state", "new", "--log-level", "warn",
			"--quota-backend-bytes", fmt.Sprint(int64(quotaBytes))))
	}
	return h.clients[0], err
}

func (h *etcd) kill() (err error) {
	for _, child := range h.servers {
		err = errors.Join(err, program.KillAll(func() []int {
			if child.Running() {
				return []int{child.PID}
			}
			return nil
		}, stopWithin))
	}
	return err
}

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
