package main

import (
	"context"
	"errors"
	"os"
	"time"

	"kineshim/testkit/wait"
)

// The timing of k3s's own leader lease. The options for Kubernetes' leader elections don't change it.
const (
	leaseDuration = 45 * time.Second
	renewDeadline = 30 * time.Second
	renewEvery    = 2 * time.Second

	leasesPath = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
	leaseName  = "k3s"
)

var errLeaseLost = errors.New("leaderelection lost for " + leaseName)

type lease struct {
	Metadata struct{ ResourceVersion string }
	Spec     struct{ HolderIdentity, RenewTime string }
}

// candidate competes for the lease. Its identity is the host name, so it keeps the lease across a restart.
type candidate struct {
	api      *api
	identity string
	// seen is the lease as it was last read, and seenSince is when it was first read in that state.
	seen      lease
	seenSince time.Time
}

// holdLease waits for the lease, and renews it. It returns when it has lost the lease, or ctx is canceled.
func holdLease(ctx context.Context, a *api) error {
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	c := &candidate{api: a, identity: host}
	for !c.take(ctx) {
		if !wait.For(ctx, renewEvery) {
			return ctx.Err()
		}
	}

	for wait.For(ctx, renewEvery) {
		if !retryUntilDeadline(ctx, c.take) {
			// k3s tries to release the lease before it exits, so it may exit when an outage is over.
			retryUntilDeadline(ctx, func(ctx context.Context) bool { return c.read(ctx) == nil })
			return errLeaseLost
		}
	}
	return ctx.Err()
}

func retryUntilDeadline(ctx context.Context, try func(context.Context) bool) (succeeded bool) {
	ctx, cancel := context.WithTimeout(ctx, renewDeadline)
	defer cancel()
	for !try(ctx) {
		if !wait.For(ctx, renewEvery) {
			return false
		}
	}
	return true
}

func (c *candidate) read(ctx context.Context) error {
	var current lease
	if err := c.api.do(ctx, "GET", leasesPath+"/"+leaseName, nil, &current); err != nil {
		return err
	}
	if current != c.seen {
		c.seen, c.seenSince = current, time.Now()
	}
	return nil
}

// take acquires or renews the lease, and reports whether it did.
func (c *candidate) take(ctx context.Context) bool {
	spec := object{
		"holderIdentity": c.identity, "leaseDurationSeconds": leaseDuration.Seconds(),
		"renewTime": time.Now().UTC().Format("2006-01-02T15:04:05.000000Z"),
	}
	err := c.read(ctx)
	if errors.Is(err, errNotFound) {
		return c.api.do(ctx, "POST", leasesPath, object{"metadata": object{"name": leaseName}, "spec": spec}, nil) == nil
	}

	holder := c.seen.Spec.HolderIdentity
	isAvailable := holder == "" || holder == c.identity || time.Since(c.seenSince) > leaseDuration
	if err != nil || !isAvailable {
		return false
	}
	metadata := object{"resourceVersion": c.seen.Metadata.ResourceVersion}
	return c.api.do(ctx, "PATCH", leasesPath+"/"+leaseName, object{"metadata": metadata, "spec": spec}, nil) == nil
}
