package workloads

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "kineshim/proto"
	"kineshim/workloads/rules"
)

// forecastEvery is how often the status page's forecast is renewed, while the page is open.
const forecastEvery = 30 * time.Second

// outcomes are the values of WorkloadForecast.Outcome.
var outcomes = map[rules.Kind]string{rules.Stateless: "moves", rules.Exclusive: "needs proof", rules.Pinned: "pinned"}

// notes describes what is happening at the moment.
func (m *Manager) notes() []string {
	var lines []string
	for _, c := range m.Conditions() {
		if c.Fails() {
			lines = append(lines, c.Summary+" "+strings.Join(slices.Concat(c.Details, c.Remedy), "; "))
		}
	}
	switch v, in := m.current(); {
	case in.proof != "":
		lines = append(lines, fmt.Sprintf("%s is off: %s", m.cfg.Other, in.proof))
	case m.cfg.Standing().Paused:
		lines = append(lines, "failover is paused, so no pods move: shimctl resume")
	case v.Lost:
		lines = append(lines, fmt.Sprintf("%s has been silent for %v", m.cfg.Other, time.Since(v.Heard).Round(time.Second)))
	case v.Silent:
		lines = append(lines, fmt.Sprintf("%s is silent, but no pods move yet: %s", m.cfg.Other, v.Doubt))
	}
	return lines
}

// Forecast returns the last forecast, without waiting; nil if there is none. It is renewed for as
// long as someone asks.
func (m *Manager) Forecast() []*pb.ServerForecast {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.askedAt = time.Now(); time.Since(m.forecastAt) > 2*forecastEvery {
		return nil
	}
	return m.forecast
}

func (m *Manager) refreshForecast(ctx context.Context, a *api) error {
	m.mu.Lock()
	due := m.askedAt.After(m.forecastAt) && time.Since(m.forecastAt) >= forecastEvery
	m.mu.Unlock()
	if !due {
		return nil
	}
	_, err := m.newForecast(ctx, a)
	return err
}

func (m *Manager) newForecast(ctx context.Context, a *api) ([]*pb.ServerForecast, error) {
	c, err := a.snapshot(ctx, withPods)
	if err != nil {
		return nil, err
	}
	if err := m.observe(ctx, a, c); err != nil {
		return nil, err
	}
	var all []*pb.ServerForecast
	for _, name := range slices.Sorted(slices.Values([]string{m.cfg.Self, m.cfg.Other})) {
		all = append(all, forecastOf(c, name))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.forecast, m.forecastAt = all, time.Now()
	return all, nil
}

func forecastOf(c *rules.Cluster, server string) *pb.ServerForecast {
	node := c.Server(server)
	if node == nil {
		return &pb.ServerForecast{Name: server,
			Summary: "no pods move, because it has no node in Kubernetes, or runs a kineshim older than 0.3.0"}
	}
	f := &pb.ServerForecast{Name: server, Node: node.Name}
	pods, obstructed := map[rules.Kind]int{}, 0
	for _, o := range c.Forecast(node.Name) {
		if pods[o.Kind] += o.Pods; len(o.Obstacles) > 0 {
			obstructed++
		}
		f.Workloads = append(f.Workloads, &pb.WorkloadForecast{
			Kind: o.Workload.Kind, Namespace: o.Workload.Namespace, Name: o.Workload.Name, Pods: uint32(o.Pods),
			ReadyElsewhere: uint32(o.Elsewhere), Outcome: outcomes[o.Kind], Reason: o.Reason, Obstacles: o.Obstacles,
			Data: o.Data.Availability.String(), DataReason: o.Data.Why, Warnings: o.Warnings,
		})
	}
	f.Summary = fmt.Sprintf("pods that move: %d; need proof that it is off: %d; pinned: %d",
		pods[rules.Stateless], pods[rules.Exclusive], pods[rules.Pinned])
	if obstructed > 0 {
		f.Summary += fmt.Sprintf("; workloads that may not start elsewhere: %d", obstructed)
	}
	return f
}
