package machine

import (
	"context"
	"fmt"
	"slices"

	"kineshim/restarts"
	"kineshim/workloads"
	"kineshim/workloads/kubeconfig"
	"kineshim/workloads/rules"
)

// Effects returns a line for each effect that a turn of a request will have on applications.
func (s *Server) Effects(ctx context.Context, q restarts.Request, turn int) []string {
	t := q.Turns[turn]
	if t.Action != restarts.Reboot {
		return nil
	}

	lines := s.effectsOfReboot(ctx, t.Server)
	if turn == 0 {
		lines = append(lines, s.awaitedAfterReboot(ctx, t.Server)...)
	}
	return lines
}

func (s *Server) effectsOfReboot(ctx context.Context, name string) (lines []string) {
	if s.Status.GetApplications() == nil {
		return []string{"all its pods stop, because moving pods isn't enabled"}
	}
	staying, err := s.stayingPods(ctx, name)
	if err != nil {
		return []string{"it is unknown which applications stop: " + err.Error()}
	}

	for _, fate := range staying {
		line := fmt.Sprintf("%s stops: %s", fate.Workload, fate.Stays)
		if !fate.Covered && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	if risk := powerCutRisk(staying); risk != "" && s.hasPowerSwitch(name) {
		lines = append(lines, "warning: "+risk)
	}
	return append(lines, "the pods that can move do so first; an application with only one is briefly down")
}

func (s *Server) awaitedAfterReboot(ctx context.Context, name string) (lines []string) {
	cluster, err := s.Pods(ctx)
	if err != nil {
		return []string{"it is unknown which pods must be ready again: " + err.Error()}
	}
	if cluster == nil || cluster.Server(name) == nil {
		return nil
	}

	for _, entry := range cluster.Roster(cluster.Server(name)).Entries {
		lines = append(lines, fmt.Sprintf("then wait until %s is ready again", entry.Workload()))
	}
	return lines
}

func (s *Server) stayingPods(ctx context.Context, name string) ([]rules.Fate, error) {
	admin, err := kubeconfig.K3sClient(s.Root)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	return workloads.StayAtShutdown(ctx, admin, name)
}

func (s *Server) hasPowerSwitch(name string) bool {
	return slices.Contains(s.Status.GetApplications().GetPowerSwitches(), name)
}

// powerCutRisk returns why the other server would use a power switch; "" if it wouldn't.
func powerCutRisk(staying []rules.Fate) string {
	for _, fate := range staying {
		if fate.Kind == rules.Exclusive {
			return fmt.Sprintf("%s would stay on it, so a slow boot would get it switched off", fate.Workload)
		}
	}
	return ""
}
