package appstatus

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// Applications is what a server knows about the user's applications. The zero value means that they aren't watched.
type Applications struct {
	// Watched means that moving pods is enabled, or may be.
	Watched bool `json:"watched"`
	// Unknown says why no row can be called up; "": the rows are current.
	Unknown string `json:"unknown,omitempty"`
	// Rows are sorted by name.
	Rows []Application `json:"rows"`
	// PowerSwitches are the servers that have one configured.
	PowerSwitches []string `json:"powerSwitches"`
}

// ApplicationState says whether an application has a ready pod on a working server.
type ApplicationState string

const (
	AppUp ApplicationState = "up"
	// AppDown means that a server is the cause. A failing condition then names the application.
	AppDown ApplicationState = "down"
	// AppStarting means that its server has just returned, or that it has just been restored.
	AppStarting ApplicationState = "starting"
	// AppNotReady means that the application has a problem of its own, which leaves the cluster healthy.
	AppNotReady ApplicationState = "not ready"
	AppUnknown  ApplicationState = "unknown"
)

// The values of Application.IfFails.
const (
	StaysUp          = "stays up"
	Moves            = "moves"
	MovesAfterCut    = "moves (power switch)"
	Recovers         = "recovers from backup"
	NeedsNodeOff     = "needs shimctl node off"
	LeftToKubernetes = "left to Kubernetes"
	MayStayDown      = "may stay down"
	StaysDown        = "stays down"
)

// Application is a Deployment, a StatefulSet or another owner of pods.
type Application struct {
	// Name is namespace/name.
	Name  string           `json:"name"`
	Kind  string           `json:"kind"`
	State ApplicationState `json:"state"`
	// Ready and Wanted count pods, and On has the machines that they are on.
	Ready  int      `json:"ready"`
	Wanted int      `json:"wanted"`
	On     []string `json:"on"`
	// IfFails is a few words about the loss of such a machine; "" unless it is up. Why has the reasons.
	IfFails string   `json:"ifFails"`
	Why     []string `json:"why"`
	// Plan is a few words about what happens next; "" unless it is down. Do has the steps that restore only it.
	Plan string   `json:"plan,omitempty"`
	Do   []string `json:"do,omitempty"`
	// Needs has the machines after whose loss it would stay down until an operator acts.
	Needs   []string `json:"needs"`
	Volumes []Volume `json:"volumes"`
	// OptedIn means that a claim has asked for automatic recovery. Only Under uses it.
	OptedIn bool `json:"-"`
}

// Volume is an application's claim or directory.
type Volume struct {
	Name string `json:"name"`
	// On has the machines with its data, or names the storage.
	On []string `json:"on"`
	// BackupAt is the time of its last backup; zero: there is none, or BackupUnknown.
	BackupAt      time.Time `json:"backupAt,omitzero"`
	BackupUnknown bool      `json:"backupUnknown,omitempty"`
	// Empty means that it has never had files, so it needs no backup.
	Empty bool `json:"empty,omitempty"`
}

// LacksBackup reports whether the volume may have files, but has no known backup.
func (v Volume) LacksBackup() bool { return v.BackupAt.IsZero() && !v.Empty }

// Backup describes the last backup in a few words.
func (v Volume) Backup(now time.Time) string {
	switch {
	case v.BackupUnknown:
		return "backup unknown"
	case v.Empty:
		return "empty"
	case v.BackupAt.IsZero():
		return "no backup"
	}
	return "backed up " + Ago(now.Sub(v.BackupAt))
}

// Ago describes the age of a backup, such as "10 min ago".
func Ago(age time.Duration) string {
	switch {
	case age < time.Minute:
		return "just now"
	case age < 2*time.Hour:
		return fmt.Sprintf("%d min ago", age/time.Minute)
	case age < 48*time.Hour:
		return fmt.Sprintf("%d h ago", age/time.Hour)
	}
	return fmt.Sprintf("%d days ago", age/(24*time.Hour))
}

// Problems returns the applications that are known not to be up.
func (a Applications) Problems() []Application {
	return slices.DeleteFunc(slices.Clone(a.Rows), func(row Application) bool {
		return row.State == AppUp || row.State == AppUnknown
	})
}

// Summary counts the applications in a few words, such as "3 up, 1 down".
func (a Applications) Summary() string {
	var parts []string
	for _, state := range []ApplicationState{AppUp, AppDown, AppStarting, AppNotReady, AppUnknown} {
		rows := slices.DeleteFunc(slices.Clone(a.Rows), func(row Application) bool { return row.State != state })
		if len(rows) > 0 && (state != AppUnknown || a.Unknown == "") {
			parts = append(parts, fmt.Sprintf("%d %s", len(rows), state))
		}
	}
	switch {
	case !a.Watched:
		return "not watched"
	case a.Unknown != "" && len(parts) > 0:
		parts = append(parts, "any others unknown: "+a.Unknown)
	case a.Unknown != "":
		return "unknown: " + a.Unknown
	case len(parts) == 0:
		return "none"
	}
	return strings.Join(parts, ", ")
}

// DownApplications returns the names of those that a server's failure keeps down, or that are still starting after
// it. Unless complete, others may be down too.
func DownApplications(r health.Report) (names []string, complete bool) {
	complete = true
	for _, code := range []health.Code{
		healthcode.AddressWithoutNode, healthcode.PodsWaiting, healthcode.PodsPending, healthcode.PodsPinned,
	} {
		c := r.Get(code, "")
		names = health.Union(names, c.Applications)
		named := len(c.Applications) > 0 && len(c.Applications) < health.MaxItems // older releases name none
		complete = complete && (c.Status == health.OK || named)
	}
	slices.Sort(names)
	return names, complete
}

// Under returns the rows as the report has it, which may be newer, or come from the other server.
func (a Applications) Under(r health.Report) Applications {
	a.Rows = slices.Clone(a.Rows)
	down, _ := DownApplications(r.Where(health.Condition.Fails))
	for _, name := range down {
		if !slices.ContainsFunc(a.Rows, func(row Application) bool { return row.Name == name }) {
			a.Rows = append(a.Rows, Application{Name: name})
		}
	}
	switch {
	case !a.Watched:
		return Applications{}
	case r.Get(health.DatastoreUnavailable, "").Fails():
		a.Unknown = "Kubernetes has no datastore"
	case r.Get(healthcode.AddressWithoutNode, "").Fails():
		a.Unknown = "the virtual address doesn't reach them"
	}
	isReporting := func(machine string) bool { return reportsItsPods(r, machine) }
	plans := Plans(r)
	forecasts := ForecastsIn(r)
	affected, _ := DownApplications(r)
	for i := range a.Rows {
		row := &a.Rows[i]
		switch {
		case slices.Contains(down, row.Name):
			row.State = AppDown
		case a.Unknown != "":
			row.State = AppUnknown
		case row.State == AppDown && slices.Contains(affected, row.Name):
			row.State = AppStarting
		case row.State == AppDown, row.State == AppUp && !slices.ContainsFunc(row.On, isReporting):
			row.State = AppUnknown
		}
		if row.State == AppUp {
			row.addRecovery(r, forecasts)
			row.qualify(r)
		} else {
			*row = Application{Name: row.Name, Kind: row.Kind, State: row.State, Wanted: row.Wanted, On: row.On,
				Volumes: row.Volumes}
		}
		if row.State == AppDown {
			row.addPlan(plans, forecasts)
		}
		if a.Unknown != "" {
			row.On = nil
		}
	}
	slices.SortStableFunc(a.Rows, func(x, y Application) int { return strings.Compare(x.Name, y.Name) })
	return a
}

// reportsItsPods reports whether Kubernetes' word about a machine's pods counts. They stay Ready for a minute
// after its k3s has stopped, and through a quick reboot, which only that server can tell.
func reportsItsPods(r health.Report, machine string) bool {
	k3s := r.Get(healthcode.KubernetesUnreachable, machine)
	if isAgent := k3s.Impact == ""; isAgent || k3s.Unsupported {
		return true
	}

	isReturning := r.Get(healthcode.NodeUnschedulable, machine).Waiting
	isUnready := r.Get(healthcode.NodeNotReady, machine).Fails()
	return k3s.Status == health.OK && !isReturning && !isUnready
}

// qualify withdraws a forecast that depends on something that fails.
func (a *Application) qualify(r health.Report) {
	on := slices.DeleteFunc(slices.Clone(a.On), func(machine string) bool { return !reportsItsPods(r, machine) })
	a.Ready -= len(a.On) - len(on) // each has at least one
	a.On = on
	failsElsewhere := func(code health.Code) bool {
		return slices.ContainsFunc(r, func(c health.Condition) bool {
			return c.Code == code && c.Fails() && c.Subject != a.On[0]
		})
	}
	switch {
	case a.IfFails == StaysDown || a.IfFails == LeftToKubernetes:
	case !r.Armed(), failsElsewhere(healthcode.KubernetesUnreachable), a.IfFails == StaysUp && len(a.On) == 1:
		a.IfFails = MayStayDown
	case a.IfFails == MovesAfterCut && failsElsewhere(healthcode.PowerSwitchTrouble):
		a.IfFails = NeedsNodeOff
	}
	if len(a.On) == 1 && slices.Contains([]string{NeedsNodeOff, MayStayDown, StaysDown}, a.IfFails) {
		a.Needs = a.On
	}
}
