package certs

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/pki/clientcerts"
	"kineshim/internal/process/service"
)

const (
	// quietFor is how long the endpoint must have had no connection to count as having no clients. An API
	// server whose connection is closed reconnects at once.
	quietFor = 4 * time.Second
	// longestReconnect is how long a client may take to return after an outage: gRPC's longest backoff,
	// with its jitter.
	longestReconnect = 150 * time.Second
	// servicesTimeout limits the questions to systemd.
	servicesTimeout = 5 * time.Second
)

// kubernetesServices start an API server, which reads the CA file only then.
var kubernetesServices = []string{clientcerts.K3sService, "rke2-server.service", "k0scontroller.service"}

// EndpointClients are the programs on this node that read the CA file.
type EndpointClients struct {
	Node string
	Dir  clientcerts.Dir
	// UseOtherCA means that the endpoint has the operator's certificate, so that nobody needs the file.
	UseOtherCA bool
	// Services is RunningServices, except in tests.
	Services func(context.Context) (map[string]string, error)
	// Connections returns how many connections the etcd endpoint has.
	Connections func() int

	// quietSince is when the endpoint was first seen without connections; zero while it has any.
	quietSince time.Time
	// reconnectBy is when the clients of the node's previous process must have returned.
	reconnectBy time.Time
}

// RunningServices returns the invocation ID of each running Kubernetes service, by unit.
func RunningServices(ctx context.Context) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, servicesTimeout)
	defer cancel()

	running := map[string]string{}
	for _, name := range kubernetesServices {
		unit, err := service.ShowUnit(ctx, name, "ActiveState", "InvocationID")
		if err != nil {
			return nil, err
		}
		if state := unit["ActiveState"]; state != "inactive" && state != "failed" {
			running[name] = unit["InvocationID"]
		}
	}
	return running, nil
}

// services returns the units that still need a restart, and whether any is running. It records them in trust
// at the first opportunity. Without an answer from systemd, none has restarted.
func (c *EndpointClients) services(ctx context.Context, trust *clientcerts.Trust) (stale []string, anyRuns bool) {
	running, err := c.Services(ctx)
	if err != nil {
		running = trust.Services
	}
	if trust.Services == nil {
		trust.Services = running
	}

	for _, name := range slices.Sorted(maps.Keys(running)) {
		if id, ran := trust.Services[name]; ran && id == running[name] {
			stale = append(stale, name)
		}
	}
	return stale, len(running) > 0
}

// connections reports whether a client is connected, or else whether it is certain that there is none.
func (c *EndpointClients) connections(now time.Time) (connected, absent bool) {
	if c.Connections() > 0 {
		c.quietSince = time.Time{}
		return true, false
	}
	if c.quietSince.IsZero() {
		c.quietSince = now
	}
	return false, now.Sub(c.quietSince) >= quietFor && !now.Before(c.reconnectBy)
}

// observeClients records when the clients have loaded the CA file, and updates the condition. The caller
// holds mu, and has written that file.
func (e *EndpointRenewal) observeClients(ctx context.Context, now time.Time) error {
	c := &e.Clients
	pass := health.Pass(healthcode.RestartNeeded, c.Node)
	trust, isPending, err := e.pendingTrust()
	if err != nil {
		return err
	}
	if !isPending {
		e.condition.Store(&pass)
		return nil
	}

	wereKnown := trust.Services != nil
	stale, anyRuns := c.services(ctx, &trust)
	connected, absent := c.connections(now)

	switch {
	case c.UseOtherCA, len(stale) == 0 && (anyRuns || absent):
		// The condition stays until the next step, which may need another restart.
		trust.Loaded = true
		return e.saveTrust(trust)
	case len(stale) > 0 || connected:
		e.condition.Store(new(c.restartNeeded(trust, stale)))
	default:
		e.condition.CompareAndSwap(nil, &pass)
	}

	if !wereKnown && trust.Services != nil {
		return e.saveTrust(trust)
	}
	return nil
}

// pendingTrust returns the state of the CA file, and whether clients have yet to load it.
func (e *EndpointRenewal) pendingTrust() (trust clientcerts.Trust, isPending bool, err error) {
	if !e.Store.IssuesClientCertificates() {
		return trust, false, nil
	}
	trust, err = e.Clients.Dir.Trust()
	return trust, err == nil && !trust.Loaded, err
}

// confirm takes an operator's word that the clients have restarted, unless systemd knows better. It
// reports whether that was needed.
func (e *EndpointRenewal) confirm(ctx context.Context) (wasNeeded bool, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if _, err := e.advance(nil); err != nil { // the CA file must be up to date
		return false, err
	}
	trust, isPending, err := e.pendingTrust()
	if !isPending {
		return false, err
	}
	if stale, _ := e.Clients.services(ctx, &trust); len(stale) > 0 {
		return true, fmt.Errorf("%s hasn't restarted since %s changed: restart it, and kineshim will notice that",
			strings.Join(stale, " and "), e.Clients.Dir.CA())
	}

	trust.Loaded = true
	return true, e.saveTrust(trust)
}

// restartNeeded returns the failing condition. Without stale units, it is about clients that systemd doesn't know.
func (c *EndpointClients) restartNeeded(trust clientcerts.Trust, stale []string) health.Condition {
	found := observed.StaleClients{CAFile: c.Dir.CA(), LackNewCA: len(trust.CAs) > 1}
	if len(stale) > 0 {
		found.Service = strings.TrimSuffix(stale[0], ".service")
		found.IsK3s = stale[0] == clientcerts.K3sService
	}
	return health.Fail(healthcode.RestartNeeded, c.Node, found)
}
