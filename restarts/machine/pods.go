package machine

import (
	"context"
	"time"

	"kineshim/workloads"
	"kineshim/workloads/identity"
	"kineshim/workloads/rules"
)

// Pods uses the daemon's service account, so it works wherever moving pods is enabled.
func (s *Server) Pods(ctx context.Context) (*rules.Cluster, error) {
	if time.Since(s.podsListed) < podsValidFor {
		return s.pods, nil
	}

	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()

	encoded, err := identity.Load(ctx, s.KV())
	if err != nil || encoded == nil {
		return nil, err
	}
	account, err := identity.Decode(encoded)
	if err != nil {
		return nil, err
	}
	client, err := account.Client()
	if err != nil {
		return nil, err
	}

	pods, err := workloads.Snapshot(ctx, client)
	if err != nil {
		return nil, err
	}
	s.pods, s.podsListed = pods, time.Now()
	return pods, nil
}
