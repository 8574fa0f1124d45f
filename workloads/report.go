package workloads

import (
	"fmt"
	"time"

	pb "kineshim/proto"
	"kineshim/workloads/rules"
)

// outcomes are the values of WorkloadForecast.Outcome.
var outcomes = map[rules.Kind]string{rules.Stateless: "moves", rules.Exclusive: "needs proof", rules.Pinned: "pinned"}

// notes describes what is known about the other server's machine.
func (m *Manager) notes() []string {
	var lines []string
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

// Forecast returns the last forecast, without waiting; nil if there is no recent one.
func (m *Manager) Forecast() []*pb.ServerForecast {
	if s := m.standpoint().survey; time.Since(s.at) <= 2*surveyEvery {
		return s.forecast
	}
	return nil
}

func forecastOf(c *rules.Cluster, server string) *pb.ServerForecast {
	node := c.Server(server)
	if node == nil {
		return &pb.ServerForecast{Name: server,
			Summary: "no pods move, because it has no node in Kubernetes"}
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
