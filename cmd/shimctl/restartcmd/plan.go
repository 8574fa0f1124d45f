package restartcmd

import (
	"context"
	"fmt"
	"slices"

	"kineshim/restarts"
	"kineshim/workloads"
	"kineshim/workloads/kubeconfig"
	"kineshim/workloads/rules"
)

func (s *server) printPlan(ctx context.Context, q restarts.Request) {
	out := s.app.Stdout
	for i, t := range q.Turns {
		role := []string{"standby", "primary"}[i]
		fmt.Fprintf(out, "%d. %s, the %s: %s\n", i+1, t.Server, role, t.Action.Verb())

		if t.Action != restarts.Reboot {
			continue
		}

		lines := s.effectsOfReboot(ctx, t.Server)
		if i == 0 {
			lines = append(lines, s.awaitedAfterReboot(ctx, t.Server)...)
		}
		for _, line := range lines {
			fmt.Fprintln(out, "   "+line)
		}
	}

	if q.Turns[0].Action != restarts.Reboot {
		fmt.Fprintln(out, "No application stops.")
	}
	fmt.Fprintln(out, "The primary switches over first, so clients of its address and databases must reconnect.")
}

func (s *server) effectsOfReboot(ctx context.Context, name string) (lines []string) {
	if s.status.GetApplications() == nil {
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

func (s *server) awaitedAfterReboot(ctx context.Context, name string) (lines []string) {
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

func (s *server) stayingPods(ctx context.Context, name string) ([]rules.Fate, error) {
	admin, err := kubeconfig.K3sClient(s.root)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	return workloads.StayAtShutdown(ctx, admin, name)
}

func (s *server) hasPowerSwitch(name string) bool {
	return slices.Contains(s.status.GetApplications().GetPowerSwitches(), name)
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
