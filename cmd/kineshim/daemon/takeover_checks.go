package daemon

import (
	"context"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/databases/applications"
	"kineshim/internal/health"
	"kineshim/internal/process/optional"
	"kineshim/k3s/k3sdata"
	pb "kineshim/proto"
	"kineshim/status/collector"
	"kineshim/status/firewall"
	"kineshim/status/hostreport"
	"kineshim/vip/apibalancer"
	"kineshim/vip/apiservers"
)

// createTakeoverChecks creates the checks of what applications need from this machine in a failover.
func (n *node) createTakeoverChecks(context.Context) (stop func() error, err error) {
	n.packages = &applications.Packages{Node: n.cfg.Name, Postgres: n.pg}
	n.hostReport = hostreport.Open(n.cfg.Name, n.cfg.DataDir)
	kv := etcdserverpb.NewKVClient(n.endpoint.OwnConn())
	n.firewall = &firewall.Checker{
		Config: n.config.Current, Peer: pb.NewPortsPeerClient(n.peer), Resolve: n.hosts.First,
		UnreadyNodes: func(ctx context.Context) ([]string, error) { return k3sdata.UnreadyNodes(ctx, kv) },
	}
	n.observed.Takeover = n.takeoverConditions
	return nil, nil
}

func (n *node) takeoverConditions() []health.Condition {
	var servers []apibalancer.State
	if b := n.balancer.Load(); b != nil {
		servers = b.States()
	}
	api := apiservers.Condition(n.config.Current(), servers, n.workloads.Enabled())
	packages := health.Report(optional.Get(n.parts.PackageCheck, n.packageConditions))

	return slices.Concat(n.hostReport.Conditions(), []health.Condition{api, n.listenCondition()},
		optional.Get(n.parts.FirewallCheck, n.firewall.Conditions),
		collector.WithRestart(packages, n.renewer.Endpoint.Condition()))
}

func (n *node) packageConditions() []health.Condition {
	_, reports, _ := n.alarms.Health.Others()
	updates := n.packages.UpdateCondition(reports[n.cfg.Other()])
	return []health.Condition{n.packages.Condition(), n.packages.RestartCondition(), updates}
}
