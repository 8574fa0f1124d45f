package workloads

import (
	"context"

	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// Snapshot reads the objects that decide which pods can move.
func Snapshot(ctx context.Context, client *kube.Client) (*rules.Cluster, error) {
	return (&api{Client: client}).snapshot(ctx, withPods)
}
