package workloads

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	"kineshim/workloads/rules"
)

func TestApplications_ForecastComesTrue(t *testing.T) {
	for name, tc := range map[string]struct {
		fault func(*world)
		db    string
	}{
		"healthy":       {func(*world) {}, appstatus.MovesAfterCut},
		"broken switch": {func(w *world) { w.switchDown = true }, appstatus.NeedsNodeOff},
		"no witness":    {func(w *world) { w.witnessDown = true }, appstatus.MayStayDown},
		"no k3s":        {func(w *world) { w.node1.k3sDown = true }, appstatus.MayStayDown},
		"cordon":        {func(w *world) { w.node1.node.Spec.Unschedulable = true }, appstatus.StaysDown},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.watchReports()
				tc.fault(w)
				w.run(surveyEvery + idleEvery)
				row := w.node2.row(db)
				w.require(tc.db+", not "+row.IfFails, row.IfFails == tc.db)
				w.require("printer is pinned", w.node2.row(printer).IfFails == appstatus.StaysDown)
				w.node2.powerOff()
				w.run(3 * moveAfter)
				w.require("db has moved unless it needs node2", (w.node1.runs(db) == 0) == slices.Contains(row.Needs, "node2"))
			})
		})
	}
}

func TestApplications_ShortOutageIsNamed(t *testing.T) {
	simulate(t, func(w *world) {
		w.watchReports()
		named := func(want ...string) func() bool {
			return func() bool {
				names, complete := appstatus.DownApplications(w.node1.process.report)
				return complete && slices.Equal(names, want)
			}
		}
		w.node2.powerOff()
		w.run(tickEvery)
		w.require("nothing is known yet", !named()() && w.node1.row(db).State == appstatus.AppUnknown)
		w.await("db is down", moveAfter, named("default/db", "default/printer"))
		w.require("the advice is to wait", w.node1.condition(healthcode.PodsWaiting, "").Waiting)
		w.awaitRescue(w.node1, moveAfter)
		w.await("db is up", startingEvery, named("default/printer"))
	})
}

func TestApplications_QuickRebootIsNotUp(t *testing.T) {
	simulate(t, func(w *world) {
		w.watchReports()
		w.paused = true
		w.node2.kubeletDown = true
		w.node2.powerOff()
		w.node2.powerOn()
		w.run(bootTime + warmUp)
		w.require("Kubernetes calls db ready", rules.Ready(w.node2.node) && rules.PodReady(&w.pod("db-0").Pod))
		w.require("neither server does", w.node1.row(db).State != appstatus.AppUp && w.node2.row(db).State != appstatus.AppUp)
	})
}

func TestApplications_VolumeHasItsClaimsBackup(t *testing.T) {
	at := time.Now()
	catalog := &Catalog{"saved": {BackupAt: at}}
	for uid, want := range map[string]string{"saved": "backed up 3 h ago", "new": "no backup", "": "no backup"} {
		if got := withBackup(rules.Volume{ClaimUID: uid}, catalog).Backup(at.Add(3 * time.Hour)); got != want {
			t.Errorf("%q: %s", uid, got)
		}
	}

	if got := (appstatus.Volume{BackupAt: at}).Backup(at.Add(59 * time.Second)); got != "backed up just now" {
		t.Errorf("Backup() = %q, want just now", got)
	}
}

func TestManager_OrdinaryReturnIsQuiet(t *testing.T) {
	for name, leave := range map[string]func(*world){
		"power": func(w *world) { w.node2.powerOff() },
		"cable": func(w *world) { w.switchDown, w.node2.unplugged = true, true },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.watchReports()
				leave(w)
				w.run(150 * time.Second)
				w.heal()
				w.node2.k3sDown = true
				w.await("node2 is back", 2*bootTime, w.node1.hearsPeer)
				alarms := func(m *machine) bool {
					return slices.ContainsFunc(m.process.report.Problems(), func(c health.Condition) bool {
						return healthcode.IsDue(c) && (c.Code == healthcode.NodeNotReady || c.Code == healthcode.KubernetesUnreachable)
					})
				}
				for range 60 {
					w.require("no alarm while k3s starts", !alarms(w.node1) && !alarms(w.node2))
					w.run(tickEvery)
				}
				w.require("the advice is to wait", w.node1.condition(healthcode.NodeNotReady, "node2").Waiting)
				w.await("an alarm if it doesn't", k3sStartsWithin, func() bool {
					return alarms(w.node1) && w.node1.condition(healthcode.NodeNotReady, "node2").NeedsAction()
				})
			})
		})
	}
}

func TestManager_OutageLastsWhileNoK3sRuns(t *testing.T) {
	simulate(t, func(w *world) {
		w.watchReports()
		w.node2.k3sDown = true
		w.await("db is down", 2*nodeGracePeriod, func() bool { return w.node2.row(db).State == appstatus.AppDown })
		w.require("k3s is named",
			w.node2.condition(healthcode.KubernetesUnreachable, "node2").Summary == "k3s is down on node2.")
		w.node1.k3sDown = true
		w.run(2 * unchangedFor)
		w.require("db stays down",
			w.node1.row(db).State == appstatus.AppDown && w.node1.row(web).State == appstatus.AppUnknown)
		w.node2.k3sDown = false
		w.await("node1 defers", unchangedFor+startingEvery, func() bool { return !w.node1.reports(healthcode.PodsWaiting) })
		w.node2.k3sDown = true
		w.run(idleEvery)
		w.require("the old outage doesn't return", !w.node1.reports(healthcode.PodsWaiting))
	})
}

func TestManager_HoldOffNamesItsEnd(t *testing.T) {
	simulate(t, func(w *world) {
		w.node1.powerOff()
		w.node2.powerOff()
		w.node1.powerOn()
		w.run(bootTime + warmUp)
		c, end := w.node1.condition(healthcode.PodsWaiting, ""), w.node1.process.startedAt.Add(holdOff)
		w.require("the advice is to wait", c.Waiting)
		w.require("until when", strings.Contains(strings.Join(c.Details, ""), end.UTC().Format(time.TimeOnly)))
		w.awaitRescue(w.node1, time.Until(end)+moveAfter)
	})
}

func TestManager_OutageLastsUntilTheApplicationIsReady(t *testing.T) {
	simulate(t, func(w *world) {
		w.node2.powerOff()
		w.run(warmUp)
		w.podsCrash = true
		w.node2.powerOn()
		w.run(6 * time.Minute)
		w.node1.kill()
		w.run(warmUp)
		c := w.node1.condition(healthcode.PodsPending, "")
		w.require("printer is down", c.Fails() && slices.Contains(c.Applications, "default/printer"))
		w.heal()
		w.await("the outage ends", 2*statusEvery, w.node1.healthy)
	})
}
