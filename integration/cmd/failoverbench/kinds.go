package main

import (
	"context"
	"strings"

	"kineshim/integration/harness/cluster"
)

// kind is a way in which the primary fails.
type kind struct {
	name string
	// strike makes the node fail.
	strike func(c *cluster.Cluster, node string) error
	// lingers: the old primary may acknowledge writes for a moment after the fault, or serve again
	// itself. The time is then measured to the end of the longest pause between acknowledged
	// writes, not to the first write after the fault.
	lingers bool
	// lives: the node's kineshim survives, with its clients' connections, so watches there must
	// continue.
	lives bool
	// planned: no client may see an error. The time is the length of the pause, because nothing has
	// failed at the time of the fault.
	planned bool
}

var kinds = []kind{
	{name: "kill-group", strike: (*cluster.Cluster).KillGroup},
	{name: "kill-node", strike: (*cluster.Cluster).KillNode},
	{name: "kill-postgres", strike: (*cluster.Cluster).KillPostgres, lingers: true, lives: true},
	{name: "silent", strike: (*cluster.Cluster).FreezeNode, lives: true},
	{name: "switchover", strike: switchover, lingers: true, lives: true, planned: true},
}

func switchover(c *cluster.Cluster, node string) error {
	ctx, cancel := context.WithTimeout(context.Background(), recoverWithin)
	defer cancel()
	return c.Switchover(ctx, cluster.Other(node))
}

func kindNames() string {
	var names []string
	for _, k := range kinds {
		names = append(names, k.name)
	}
	return strings.Join(names, ",")
}
