package nodemetrics

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health/appstatus"
	"kineshim/status/monitor"
)

// maxListed limits the applications, the claims and the databases that have metrics, each. Users create them, so
// nothing else limits the series in Prometheus.
const maxListed = 500

// unknownLabel is the value of a label that isn't known.
const unknownLabel = "unknown"

// fates are the values of the label if_server_fails, the worst first.
var fates = []fate{
	{appstatus.StaysDown, "stays_down"}, {appstatus.MayStayDown, "may_stay_down"},
	{appstatus.NeedsNodeOff, "needs_node_off"}, {appstatus.LeftToKubernetes, "left_to_kubernetes"},
	{appstatus.Recovers, "recovers_from_backup"}, {appstatus.MovesAfterCut, "moves_after_power_off"},
	{appstatus.Moves, "moves"}, {appstatus.StaysUp, "stays_up"},
}

type fate struct{ words, label string }

// states are the values of the label state, the worst first.
var states = []appstatus.ApplicationState{
	appstatus.AppDown, appstatus.AppNotReady, appstatus.AppStarting, appstatus.AppUnknown, appstatus.AppUp,
}

// No label is called namespace: Prometheus Operator gives that to targets, and Prometheus would rename ours.
var applicationMetrics = []sampled{
	partly("kineshim_application_up", monitor.Gauge, "1 if the application has a ready pod on a working machine",
		"while that is known", func(s *Sample, e emit) {
			for _, a := range listApplications(s.Applications) {
				if a.State != appstatus.AppUnknown {
					e(monitor.BoolValue(a.State == appstatus.AppUp), a.Name, a.Kind)
				}
			}
		}, "application", "kind"),
	partly("kineshim_application_info", monitor.Gauge,
		"1, with its state: `up`, `down`, `starting`, `not_ready` or `unknown`; and with what happens if its server "+
			"fails: "+fateLabels()+", or `unknown` unless it is up",
		"", func(s *Sample, e emit) {
			for _, a := range listApplications(s.Applications) {
				ifFails := unknownLabel
				if i := fateIndex(a); i >= 0 {
					ifFails = fates[i].label
				}
				e(1, a.Name, a.Kind, strings.ReplaceAll(string(a.State), " ", "_"), ifFails)
			}
		}, "application", "kind", "state", "if_server_fails"),
	partly("kineshim_claim_backup_timestamp_seconds", monitor.Gauge,
		"when the claim's files were last backed up, as Unix time; 0: it has no backup",
		"while that is known, unless it is excluded or has never had files",
		func(s *Sample, e emit) { emitBackups(s.ClaimBackups, e) }, "claim"),
	partly("kineshim_database_backup_timestamp_seconds", monitor.Gauge,
		"when the database's newest dump last had all changes, as Unix time; 0: it has no dump", "while that is known",
		func(s *Sample, e emit) { emitBackups(s.DatabaseBackups, e) }, "database"),
	partly("kineshim_metrics_left_out", monitor.Gauge,
		"how many `applications`, `claims` or `databases` have no metrics because of the limit on their number", "",
		func(s *Sample, e emit) {
			e(float64(max(0, len(s.Applications)-maxListed)), "applications")
			e(float64(max(0, len(s.ClaimBackups)-maxListed)), "claims")
			e(float64(max(0, len(s.DatabaseBackups)-maxListed)), "databases")
		}, "list"),
}

func fateLabels() string {
	var labels []string
	for _, f := range slices.Backward(fates) {
		labels = append(labels, "`"+f.label+"`")
	}
	return strings.Join(labels, ", ")
}

// fateIndex returns -1 if the fate is unknown.
func fateIndex(a appstatus.Application) int {
	return slices.IndexFunc(fates, func(f fate) bool { return f.words == a.IfFails })
}

// listApplications returns those that have metrics. Problems come first.
func listApplications(all []appstatus.Application) []appstatus.Application {
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b appstatus.Application) int {
		return cmp.Or(slices.Index(states, a.State)-slices.Index(states, b.State), fateIndex(a)-fateIndex(b),
			cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
	})
	return all[:min(len(all), maxListed)]
}

// emitBackups prefers missing and old backups. It compares whole days, so that each new backup doesn't change
// which ones have metrics.
func emitBackups(times map[string]time.Time, e emit) {
	now := time.Now()
	days := func(name string) time.Duration { return now.Sub(times[name]) / (24 * time.Hour) }
	names := slices.SortedFunc(maps.Keys(times), func(a, b string) int {
		return cmp.Or(cmp.Compare(days(b), days(a)), cmp.Compare(a, b))
	})

	for _, name := range names[:min(len(names), maxListed)] {
		e(float64(max(0, times[name].Unix())), name)
	}
}
