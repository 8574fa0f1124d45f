package workloads

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/internal/health/appstatus"
	pb "kineshim/proto"
	"kineshim/workloads/rules"
)

// surveyEvery is how often the pods are listed while all servers and applications are up.
const surveyEvery = 30 * time.Second

// survey is what the last observation that included the pods has found.
type survey struct {
	at           time.Time
	applications []rules.Application
	// outcomes are by machine.
	outcomes map[string][]rules.Outcome
	forecast []*pb.ServerForecast
	// pinned is by server.
	pinned map[string][]rules.PinnedWorkload
	// claims has UIDs by namespace/name.
	claims map[string]string
}

// hasUsersApplications leaves out the add-ons that k3s deploys at its first start.
func (s survey) hasUsersApplications() bool {
	return slices.ContainsFunc(s.applications, func(a rules.Application) bool {
		return a.Namespace != metav1.NamespaceSystem
	})
}

func (m *Manager) surveyOf(c *rules.Cluster, silent string) survey {
	s := survey{at: time.Now(), applications: c.Applications(silent), outcomes: map[string][]rules.Outcome{},
		pinned: map[string][]rules.PinnedWorkload{}, claims: claimsToBackUp(c)}
	for _, n := range c.Nodes {
		machine := rules.Machine(&n) // a replaced machine's Node may have the same name
		s.outcomes[machine] = append(s.outcomes[machine], c.Forecast(n.Name)...)
	}
	for _, name := range slices.Sorted(slices.Values([]string{m.cfg.Self, m.cfg.Other})) {
		s.forecast = append(s.forecast, forecastOf(c, name))
		if n := c.Server(name); n != nil {
			s.pinned[name] = c.PinnedTo(n)
		}
	}
	return s
}

func (m *Manager) refreshSurvey(ctx context.Context, a *api) error {
	s := m.standpoint().survey
	every := surveyEvery
	unregistered := slices.ContainsFunc(s.forecast, func(f *pb.ServerForecast) bool { return f.Node == "" })
	if unregistered || slices.ContainsFunc(s.applications, func(a rules.Application) bool { return a.Ready == 0 }) {
		every = busyEvery
	}
	if time.Since(s.at) < every {
		return nil
	}
	return m.observePods(ctx, a)
}

func (m *Manager) observePods(ctx context.Context, a *api) error {
	c, err := a.snapshot(ctx, withPods)
	if err != nil {
		return err
	}
	return m.observe(ctx, a, c)
}

// Applications returns this server's view, without waiting. Show it only Under the health report.
func (m *Manager) Applications() appstatus.Applications {
	s := m.standpoint()
	if s.disabled {
		return appstatus.Applications{}
	}
	all := appstatus.Applications{Watched: true, PowerSwitches: slices.Sorted(maps.Keys(s.settings.Fence))}
	switch {
	case s.blind || !s.current() || time.Since(s.survey.at) > 2*surveyEvery:
		all.Unknown = s.self + " has no current answer from Kubernetes"
	case !s.knowsOther:
		all.Unknown = s.other + " has stopped answering"
	}
	for _, a := range s.survey.applications {
		row := s.row(a)
		for _, v := range a.Volumes {
			row.Volumes = append(row.Volumes, withBackup(v, s.catalog))
		}
		all.Rows = append(all.Rows, row)
	}
	return all
}

func withBackup(v rules.Volume, catalog *Catalog) appstatus.Volume {
	e := catalog.entry(v.ClaimUID)
	return appstatus.Volume{Name: v.Name, On: v.On, BackupAt: e.BackupAt, BackupUnknown: catalog == nil,
		Empty: e.Unused && e.BackupAt.IsZero()}
}

func (s standpoint) row(a rules.Application) appstatus.Application {
	row := appstatus.Application{
		Name: a.Ref(), Kind: a.Kind, State: appstatus.AppUp, Ready: a.Ready, Wanted: a.Wanted, On: a.On, OptedIn: a.OptedIn,
	}
	switch {
	case slices.Contains(s.outage.All(), a.Workload):
		row.State = appstatus.AppDown
	case a.Ready == 0:
		row.State = appstatus.AppNotReady
	case len(a.On) > 1:
		row.IfFails = appstatus.StaysUp
	default:
		outcomes := s.survey.outcomes[a.On[0]]
		o := outcomes[slices.IndexFunc(outcomes, func(o rules.Outcome) bool { return o.Workload == a.Workload })]
		row.IfFails = s.fate(o, a.On[0])
		row.Why = slices.Concat(o.Obstacles, o.Warnings)
		if o.Reason != "" {
			row.Why = slices.Insert(row.Why, 0, string(o.Kind)+": "+o.Reason)
		}
		row.Why = append(row.Why, describeUnspread(a)...)
	}
	return row
}

// describeUnspread returns a remark and a line of YAML, or nothing.
func describeUnspread(a rules.Application) []string {
	if a.MissingSpread == nil {
		return nil
	}

	constraint, _ := json.Marshal(a.MissingSpread) // it has only strings and numbers
	return []string{
		fmt.Sprintf("all %d replicas are on %s, so they fail together. Add to the %s's spec.template.spec:",
			a.Ready, a.On[0], a.Kind),
		// No label has a comma. The spaces let the line wrap.
		"topologySpreadConstraints: [" + strings.ReplaceAll(string(constraint), ",", ", ") + "]",
	}
}

// fate returns what happens to an application if its only machine fails.
func (s standpoint) fate(o rules.Outcome, machine string) string {
	_, hasSwitch := s.settings.Fence[machine]
	registered := slices.ContainsFunc(s.survey.forecast, func(f *pb.ServerForecast) bool {
		return f.Name == machine && f.Node != ""
	})
	switch {
	case o.Kind == rules.Pinned || o.Blocked:
		return appstatus.StaysDown
	case !registered:
		return appstatus.LeftToKubernetes
	case o.Kind == rules.Stateless:
		return appstatus.Moves
	case hasSwitch:
		return appstatus.MovesAfterCut
	}
	return appstatus.NeedsNodeOff
}
