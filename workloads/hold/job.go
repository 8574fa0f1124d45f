package hold

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/rootjob"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3smove"
	"kineshim/workloads/identity"
	"kineshim/workloads/kubeconfig"
)

// attemptTimeout is long, because nobody waits, and the machine may be busy.
const attemptTimeout = 30 * time.Second

// Job holds pods while moving them is enabled, and reports health.PodsNotHeld. k3s's files are below root.
func Job(cfg config.Node, root string) rootjob.Job {
	check := rootjob.Check{Sparing: true}
	return rootjob.CheckJob(func(ctx context.Context, d *rootjob.Daemon) (health.Report, bool, error) {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()

		refusals, err := applyIfEnabled(ctx, d.KV(), cfg, root)
		ready := check.Record(health.Report{condition(cfg.Name, refusals, err)})
		return ready, check.Settled(), nil
	})
}

func applyIfEnabled(ctx context.Context, kv etcdserverpb.KVClient, cfg config.Node, root string) ([]Refusal, error) {
	if k, err := k3sconfig.Inspect(root); err == nil && !k3smove.UsesNode(k, cfg) {
		return nil, nil
	}
	admin, adminErr := kubeconfig.K3sClient(root)
	if errors.Is(adminErr, fs.ErrNotExist) { // k3s has never started here
		return nil, nil
	}

	account, err := identity.Load(ctx, kv)
	if err != nil {
		return nil, err
	}
	if account == nil {
		// A run may have overlapped with shimctl workloads disable. That command reports a failure itself, and
		// the status says nothing about pods from then on.
		if adminErr == nil {
			_ = Release(ctx, admin)
		}
		return nil, nil
	}

	if adminErr != nil {
		return nil, adminErr
	}
	return Apply(ctx, admin)
}

func condition(self string, refusals []Refusal, err error) health.Condition {
	if err != nil {
		return health.Unsure(healthcode.PodsNotHeld, self, observed.CheckError{Err: err.Error()})
	}

	var found observed.UnheldPods
	for _, r := range refusals {
		found.Pods = append(found.Pods, observed.NamedError{Name: r.Pod, Err: r.Err.Error()})
	}
	return health.FailIf(len(refusals) > 0, healthcode.PodsNotHeld, self, found)
}
