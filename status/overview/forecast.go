package overview

import (
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
)

// ifLost is for a machine that is up, while the datastore works.
func (v view) ifLost(m Member) Outcome {
	c := v.datastoreWithout(m.Name)
	if c.State == Good {
		c = v.applicationsWithout(m, c.Text)
	}
	return Outcome{Machine: m.Name, State: c.State, Text: c.Text}
}

func (v view) datastoreWithout(lost string) Cell {
	standby := v.otherServer(v.Primary)
	third := standby
	if lost == standby {
		third = v.witness()
	}
	const outage = "The datastore is unavailable until %s is back."
	switch {
	case lost != v.Primary && (v.Solo || !v.isAway(third)):
		return Cell{Good, v.Primary + " keeps serving."}
	case lost != v.Primary: // it needs the vote of one of them
		return Cell{Bad, fmt.Sprintf(outage, lost+" or "+third)}
	case v.Armed() && !v.isAway(standby):
		return Cell{Good, standby + " takes over."}
	case v.OnlyAddressesDisarm:
		return Cell{Bad, standby + " takes over, but some clients can't reach it."}
	case v.MayLack:
		return Cell{Bad, fmt.Sprintf(outage+" Only %[1]s is sure to have the latest writes.", lost)}
	}
	return Cell{Bad, fmt.Sprintf(outage, lost)}
}

func (v view) cannotRunPods(server string) bool {
	return v.fails(server, healthcode.NodeNotReady, healthcode.KubernetesUnreachable, healthcode.K3sCertificateExpired) ||
		v.fails(server, healthcode.NodeUnschedulable) && !v.fails(server, healthcode.MaintenanceOn) // that would be lifted
}

// isUnprepared reports whether some applications may not work if only this server is left.
func (v view) isUnprepared(server string) bool {
	return v.fails("", healthcode.VolumeDegraded) || v.fails(server,
		healthcode.APIServerUnreachable, healthcode.PortBlocked, healthcode.AddressTrouble, healthcode.PackageMissing,
		healthcode.SecretsKeyUnshared, healthcode.K3sOptionsDiffer, healthcode.AddonsNotSpread,
		healthcode.PowerSwitchTrouble, healthcode.RouteThroughMember)
}

// applicationsWithout qualifies the text about a loss that the datastore survives.
func (v view) applicationsWithout(m Member, text string) Cell {
	const mayNotRecover = " Some applications may not recover."
	survivor := v.otherServer(m.Name)
	stranded := slices.DeleteFunc(slices.Clone(v.Applications.Rows), func(a appstatus.Application) bool {
		return !slices.Contains(a.Needs, m.Name)
	})
	uncertain := slices.ContainsFunc(v.Applications.Rows, func(a appstatus.Application) bool {
		return a.IfFails == appstatus.MayStayDown && slices.Contains(a.On, m.Name)
	})
	switch {
	case !m.Witness && v.cannotRunPods(survivor):
		return Cell{Bad, "Its applications go down: " + survivor + " can't run them."}
	case v.Worst().IsOutage():
		return Cell{Warn, "The datastore survives. The outage continues."}
	case m.Witness:
		return Cell{Good, text}
	}

	text += v.recoveries(m.Name)
	switch {
	case uncertain:
		return Cell{Warn, text + mayNotRecover}
	case len(stranded) == 1:
		return Cell{Warn, fmt.Sprintf("%s %s stays down until you %s.", text, stranded[0].Name, revival(stranded, m.Name))}
	case len(stranded) > 1:
		return Cell{Warn, fmt.Sprintf("%s %d applications stay down until you %s.", text, len(stranded),
			revival(stranded, m.Name))}
	case v.isUnprepared(survivor):
		return Cell{Warn, text + mayNotRecover}
	case !v.Applications.Watched:
		return Cell{Good, text}
	case v.running().State == Unknown || v.Get(healthcode.NodeNotReady, survivor).Status != health.OK:
		return Cell{Unknown, text + " The effect on applications is unknown."}
	}
	return Cell{Good, text + " Applications recover."}
}

// revival returns an action that starts all of the applications that a server's loss has stranded.
func revival(stranded []appstatus.Application, server string) string {
	onlyNeedProof, restorable := true, true
	for _, a := range stranded {
		if a.IfFails != appstatus.NeedsNodeOff {
			onlyNeedProof = false
			restorable = restorable && len(a.Volumes) > 0 && !slices.ContainsFunc(a.Volumes, appstatus.Volume.LacksBackup)
		}
	}

	switch {
	case onlyNeedProof:
		return "unplug " + server + " and run shimctl node off"
	case restorable:
		return "bring " + server + " back or restore its volumes"
	}
	return "bring " + server + " back"
}

// recoveries returns a sentence about a server's applications that would be restored automatically, if any.
func (v view) recoveries(server string) string {
	var names []string
	for _, a := range v.Applications.Rows {
		if a.IfFails == appstatus.Recovers && slices.Contains(a.On, server) {
			names = append(names, a.Name)
		}
	}

	if len(names) == 0 {
		return ""
	}
	return " After 5 minutes, it restores " + strings.Join(names, ", ") + "."
}
