package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/clusterload"
	"kineshim/internal/config"
	"kineshim/testkit/testenv"
)

// mostNumerous returns an error unless shimctl lists the resource first, with that many keys.
func (r *rig) mostNumerous(ctx context.Context, node, resource string, keys int) error {
	out, err := r.shimctlCommand(ctx, node, "status", "usage", "--sort", "keys", "-o", "json").Output()
	if err != nil {
		return err
	}
	var report struct {
		Resources []struct {
			Name string `json:"name"`
			Keys int    `json:"keys"`
		} `json:"resources"`
	}
	if err := json.Unmarshal(out, &report); err != nil {
		return err
	}
	if len(report.Resources) == 0 || report.Resources[0].Name != resource || report.Resources[0].Keys != keys {
		return fmt.Errorf("%s has %+v; want %d %s first", node, report.Resources, keys, resource)
	}
	return nil
}

func TestUsage_CountsOnBothServers(t *testing.T) {
	r, ctx := ownCluster(t, func(*cluster.Options) {})
	count := func(keys int) {
		for _, node := range []string{cluster.A, cluster.B} {
			r.eventually(t, "the usage on "+node, func(context.Context) error {
				began := time.Now()
				defer func() { t.Logf("%d keys on %s: %v", keys, node, time.Since(began)) }()
				return r.mostNumerous(ctx, node, "events", keys)
			})
		}
	}

	const few = 100
	for i := range few {
		r.create(t, cluster.A, fmt.Sprintf("/registry/events/web/%d", i))
	}
	count(few)

	if testenv.IsLong() && engine() != config.EngineKine { // kine takes one key at a time
		many := clusterload.Filler{Prefix: "/registry/events/shop/"}
		must(t, many.Add(ctx, r.clients[cluster.A], 500_000))
		count(few + many.Count)
	}
}
