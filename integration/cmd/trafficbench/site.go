package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/procfs"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/testkit/wait"
)

const (
	// gateway is the router's address in testnet's subnet, and roundTrip the delay of its uplink.
	gateway, roundTrip = "10.77.0.254", 30 * time.Millisecond
	// settleFor outlasts the first scrubs, and the frequent polls that follow each change of health.
	settleFor = 90 * time.Second
)

// site is a cluster in a network of its own.
type site struct {
	name   string
	remote bool
	// used is the result of measure.
	used traffic
}

// traffic is what a host has sent and received over IPv4, including the headers.
type traffic struct{ bytes, packets float64 }

// measure starts the cluster, counts its witness's traffic, and removes the cluster.
func (s *site) measure(ctx context.Context, binaries cluster.Binaries, window time.Duration) (err error) {
	network, err := testnet.New(cluster.Nodes...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, network.Close()) }()
	if s.remote {
		if err := network.MoveOffSite(cluster.Witness, gateway, roundTrip, cluster.DataNodes...); err != nil {
			return err
		}
	}

	c, err := cluster.New(ctx, network.Dir(), cluster.Options{Binaries: binaries, Place: network, RemoteWitness: s.remote})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Abandon()) }()
	if err := c.StartAll(ctx); err != nil {
		return err
	}
	if err := c.WaitArmed(ctx); err != nil {
		return err
	}

	wait.For(ctx, settleFor)
	before, err := witnessTraffic(ctx, c)
	if err != nil {
		return err
	}

	wait.For(ctx, window)
	after, err := witnessTraffic(ctx, c)
	s.used = traffic{after.bytes - before.bytes, after.packets - before.packets}
	return err
}

// witnessTraffic reads the kernel's counters. It fails unless failover is armed, because a witness
// that is cut off would look economical.
func witnessTraffic(ctx context.Context, c *cluster.Cluster) (traffic, error) {
	status, err := c.Status(ctx, cluster.A)
	if err != nil {
		return traffic{}, err
	}
	pids := c.PIDs(cluster.Witness)
	if !status.GetArmed() || len(pids) == 0 {
		return traffic{}, fmt.Errorf("failover is not armed: %q", status.GetNotArmed())
	}

	proc, err := procfs.NewProc(pids[0])
	if err != nil {
		return traffic{}, err
	}
	netstat, err := proc.Netstat()
	if err != nil {
		return traffic{}, err
	}
	snmp, err := proc.Snmp()
	if err != nil {
		return traffic{}, err
	}

	if slices.Contains([]*float64{netstat.InOctets, netstat.OutOctets, snmp.InReceives, snmp.OutRequests}, nil) {
		return traffic{}, errors.New("the kernel doesn't count IP traffic")
	}
	return traffic{*netstat.InOctets + *netstat.OutOctets, *snmp.InReceives + *snmp.OutRequests}, nil
}
