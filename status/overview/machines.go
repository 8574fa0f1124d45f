package overview

import (
	"fmt"
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

var (
	unknown = Cell{Unknown, "unknown"}
	unused  = Cell{Unused, "-"}
)

// symptom is what a cell shows while a check fails. The first match counts.
type symptom struct {
	code health.Code
	cell Cell
}

var (
	absences = []symptom{
		{healthcode.ServerSwitchedOff, Cell{Bad, "off"}},
		{healthcode.MemberOutdated, Cell{Bad, "too old"}},
		{healthcode.MemberExcluded, Cell{Bad, "not a member"}},
		{healthcode.MemberUnreachable, Cell{Bad, "unreachable"}},
	}
	datastoreSymptoms = slices.Concat(absences, []symptom{
		{healthcode.AgentStalled, Cell{Bad, "hung"}},
		{healthcode.DataDamaged, Cell{Bad, "damaged"}},
		{healthcode.PostgresNotReady, Cell{Warn, "not ready"}},
		{healthcode.TakeoverBlocked, Cell{Warn, "no takeover"}},
	})
	k3sSymptoms = []symptom{
		{healthcode.KubernetesUnreachable, Cell{Bad, "down"}},
		{healthcode.NodeNotReady, Cell{Bad, "not ready"}},
		{healthcode.K3sCertificateExpired, Cell{Bad, "expired"}},
		{healthcode.APIServerUnreachable, Cell{Warn, "no API"}},
		{healthcode.MaintenanceOn, Cell{Warn, "maintenance"}},
		{healthcode.NodeUnschedulable, Cell{Warn, "takes no pods"}},
		{healthcode.K3sCannotStart, Cell{Warn, "can't restart"}},
	}
)

func (v view) match(name string, symptoms []symptom) (_ Cell, found bool) {
	for _, s := range symptoms {
		if v.fails(name, s.code) {
			return s.cell, true
		}
	}
	return Cell{}, false
}

func (v view) isAway(name string) bool {
	_, away := v.match(name, absences)
	return away
}

func (v view) servers() (names []string) {
	for _, m := range v.Members {
		if !m.Witness {
			names = append(names, m.Name)
		}
	}
	return names
}

func (v view) witness() string {
	if i := slices.IndexFunc(v.Members, func(m Member) bool { return m.Witness }); i >= 0 {
		return v.Members[i].Name
	}
	return ""
}

func (v view) otherServer(name string) string {
	for _, server := range v.servers() {
		if server != name {
			return server
		}
	}
	return ""
}

func (v view) machine(m Member) Machine {
	row := Machine{
		Name: m.Name, Role: "standby", Datastore: v.datastore(m), K3s: v.k3s(m), Disk: v.disk(m), Power: v.power(m),
	}
	switch {
	case m.Witness:
		row.Role = "witness"
	case v.Primary == "":
		row.Role = "server"
	case v.Primary == m.Name:
		row.Role = "primary"
	}
	states := []State{row.Datastore.State, row.K3s.State, row.Disk.State, row.Power.State}
	troubled := slices.ContainsFunc(v.Report, func(c health.Condition) bool {
		return c.Subject == m.Name && c.Fails() && c.Impact != health.Notice
	})
	switch {
	case !m.Witness && healthcode.IsSiteUnreachable(v.Report):
		row.Health = unknown
	case slices.Contains(states, Bad):
		row.Health = Cell{Bad, "failed"}
	case slices.Contains(states, Warn) || troubled:
		row.Health = Cell{Warn, "attention"}
	case row.Datastore.State == Unknown || row.K3s.State == Unknown:
		row.Health = unknown
	default:
		row.Health = Cell{Good, "healthy"}
	}
	return row
}

func (v view) datastore(m Member) Cell {
	switch cell, found := v.match(m.Name, datastoreSymptoms); {
	case found:
		return cell
	case m.Name == v.Primary && v.works() && v.lacksCarrier(m.Name):
		return Cell{Warn, "no carrier"}
	case m.Name == v.Primary && v.works():
		return Cell{Good, "serving"}
	case m.Name == v.Primary && v.Worst() == health.Unavailable:
		return Cell{Bad, "not serving"}
	case m.Name != v.Witness && v.Get(healthcode.MemberUnreachable, m.Name).Status != health.OK, m.Name == v.Primary:
		return unknown
	case m.Witness && v.Armed():
		return Cell{Good, "voting"}
	case m.Witness:
		return Cell{Good, "running"}
	case !v.Serving():
		return Cell{Warn, "waiting"}
	case v.MayLack && !v.Armed() && v.Witness != "": // only the servers know whether commits still wait for it
		return Cell{Warn, "no takeover"}
	case v.MayLack && !v.Armed():
		return Cell{Warn, "not in sync"}
	}
	return Cell{Good, "in sync"}
}

func (v view) k3s(m Member) Cell {
	switch cell, found := v.match(m.Name, k3sSymptoms); {
	case found:
		return cell
	case m.Witness || !v.Applications.Watched:
		return unused
	case !v.works():
		return unknown
	}
	return v.ifPassed(m, v.Get(healthcode.NodeNotReady, m.Name), "ready")
}

func (v view) disk(m Member) Cell {
	c := v.Get(healthcode.DiskTrouble, m.Name)
	switch {
	case c.Fails():
		return Cell{Warn, "problem"}
	case m.TotalBytes == 0:
		return v.ifPassed(m, c, "ok")
	}
	return v.ifPassed(m, c, fmt.Sprintf("%d%% free", 100*m.FreeBytes/m.TotalBytes))
}

func (v view) power(m Member) Cell {
	off := v.Get(healthcode.ServerSwitchedOff, m.Name)
	reading := v.Get(healthcode.PowerSwitchTrouble, v.otherServer(m.Name)) // each server reads the other's switch
	switch {
	case m.Witness:
		return unused
	case off.NeedsAction():
		return Cell{Bad, "switched off"}
	case off.Fails():
		return Cell{Warn, "on again"}
	case reading.Fails():
		return Cell{Warn, "problem"}
	case !slices.Contains(v.Applications.PowerSwitches, m.Name):
		return unused
	case reading.Unsupported:
		return Cell{Unused, "not checked"}
	}
	return v.ifPassed(m, reading, "on")
}

// ifPassed returns a good cell only for a check that has passed on a machine that is still there.
func (v view) ifPassed(m Member, c health.Condition, text string) Cell {
	if c.Status != health.OK || v.isAway(m.Name) {
		return unknown
	}
	return Cell{Good, text}
}
