package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
)

// checkMembers checks that a client that syncs its endpoints with the member list gets those of
// both data nodes.
func checkMembers(t *testing.T, r *rig, c *clientv3.Client, when string, url func(string) string) {
	t.Helper()
	if engine() == "kine" { // which names only itself
		return
	}
	want := []string{url(cluster.A), url(cluster.B)}
	slices.Sort(want)
	r.eventually(t, "the members "+when, func(ctx context.Context) error {
		list, err := c.MemberList(ctx)
		if err != nil {
			return err
		}
		var got []string
		for _, m := range list.Members {
			got = append(got, m.ClientURLs...)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("%v, want %v", got, want)
		}
		return nil
	})
}
