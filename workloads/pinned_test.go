package workloads

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/status/words"
	"kineshim/workloads/rules"
)

const (
	offCommand     = "on node1: sudo shimctl node off node2"
	restoreCommand = "on node1: sudo shimctl volumes restore --server node2"
)

var commandPattern = regexp.MustCompile(`(?m)on \w+: sudo shimctl .*$`)

func requireCommands(t *testing.T, when string, lines []string, want ...string) {
	t.Helper()
	if got := commandPattern.FindAllString(strings.Join(lines, "\n"), -1); !slices.Equal(got, want) {
		t.Errorf("%s: the commands in %q are %q, want %q", when, lines, got, want)
	}
}

// bindPrinter replaces the printer's pod with one that only the claim default/spool pins. The claim
// is a directory on the node, or is Lost if that is "".
func (w *world) bindPrinter(node string) {
	claim := &core.PersistentVolumeClaim{
		Namespace: metav1.NamespaceDefault, Name: "spool", UID: "spool",
		Spec: core.PersistentVolumeClaimSpec{VolumeName: "pv"},
	}
	volume := &core.PersistentVolume{Name: "pv"}
	volume.Spec.Local = &core.LocalVolumeSource{Path: "/spool"}
	volume.Spec.NodeAffinity = &core.VolumeNodeAffinity{Required: &core.NodeSelector{
		NodeSelectorTerms: []core.NodeSelectorTerm{{MatchExpressions: []core.NodeSelectorRequirement{
			{Key: core.LabelHostname, Operator: core.NodeSelectorOpIn, Values: []string{node}},
		}}},
	}}
	w.claims, w.volumes, w.volumesOn = []metav1.Object{claim}, []metav1.Object{volume}, node
	if node == "" {
		claim.Status.Phase = core.ClaimLost
		w.volumes = nil
	}

	w.pods = slices.DeleteFunc(w.pods, func(p *pod) bool { return p.app == printer })
	w.createPod(printer)
	w.pods[len(w.pods)-1].Spec = core.PodSpec{Volumes: []core.Volume{{
		PersistentVolumeClaim: &core.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name}}}}
}

func (w *world) backUpPrinter() {
	w.bindPrinter("node2")
	w.catalog.Store(&Catalog{"spool": {BackupAt: time.Now().Add(-3 * time.Hour)}})
	w.run(2 * idleEvery)
}

func TestPinned_AdviceLastsUntilTheRestore(t *testing.T) {
	for _, planned := range []bool{false, true} {
		simulate(t, func(w *world) {
			advises := func(when string, want ...string) {
				w.run(2 * idleEvery)
				c := w.node1.condition(healthcode.PodsPinned, "")
				requireCommands(w.t, when, c.Remedy, want...)
				w.require("the age "+when, slices.Contains(c.Details, "default/printer: volume spool (backed up 3 h ago)"))
				w.require("nothing is pending "+when, !w.node1.reports(healthcode.PodsPending))
			}
			w.switchDown = true
			w.backUpPrinter()
			if planned {
				w.require("node2 is drained", w.node2.prepareShutdown() == nil)
			}
			w.node2.powerOff()
			advises("at first", offCommand, restoreCommand)

			w.run(holdOff + nodeGracePeriod)
			w.bindPrinter("node2")
			advises("after the eviction", offCommand, restoreCommand)

			w.node1.kill()
			advises("after a restart", offCommand, restoreCommand)
			w.require("waiting won't help", w.node1.condition(healthcode.PodsPinned, "").NeedsAction())

			w.node2.provenOff = true
			err := w.node1.call(func(ctx context.Context, s Server) error {
				_, err := s.ConfirmOff(ctx, &pb.ConfirmOffRequest{Node: "node2"})
				return err
			})
			w.require("node off succeeds", err == nil)
			requireCommands(w.t, "for node off to print", w.node1.condition(healthcode.PodsPinned, "").Remedy, restoreCommand)
			advises("after node off", restoreCommand)

			w.bindPrinter("")
			advises("after an interrupted restore", restoreCommand)

			w.podsCrash = true
			w.catalog.Store(&Catalog{"spool": {Restore: healthcode.Restore{Claim: "default/spool", At: time.Now()}}})
			w.bindPrinter("node1")
			w.await("the advice ends", 2*idleEvery, func() bool { return !w.node1.reports(healthcode.PodsPinned) })
			w.require("the restore is reported", len(w.node1.condition(healthcode.PodsPinned, "").Get(healthcode.Restores)) == 1)
			w.require("the pod gets time", w.node1.condition(healthcode.PodsPending, "").Status == health.Unknown)

			w.run(restoredStartsWithin + idleEvery)
			w.require("a pod that doesn't start is reported", w.node1.reports(healthcode.PodsPending))
		})
	}
}

type recordingStream struct {
	drainStream
	staying []string
}

func (s *recordingStream) Send(p *pb.DrainProgress) error {
	s.staying = p.Staying
	return nil
}

func TestPinned_MaintenanceAdvisesAMoveThatIsQuiet(t *testing.T) {
	simulate(t, func(w *world) {
		w.backUpPrinter()
		var stream recordingStream
		err := w.node2.call(func(ctx context.Context, s Server) error {
			stream.ctx = ctx
			return s.Drain(&pb.DrainRequest{}, &stream)
		})
		w.require("printer is named", err == nil && strings.Contains(stream.staying[0], "default/printer will stop"))
		requireCommands(w.t, "from maintenance start", stream.staying, "on node1: sudo shimctl volumes move --server node2")

		w.afterTick = func() {
			for _, m := range w.machines() {
				down, _ := appstatus.DownApplications(m.conditions().Where(health.Condition.Fails))
				w.require("no application is reported down", len(down) == 0)
			}
		}
		w.bindPrinter("")
		w.run(time.Minute)
		w.bindPrinter("node1")
		w.run(idleEvery)
		w.require("printer has moved", w.node1.runs(printer) == 1)
	})
}

func TestPinned_CommandsDependOnTheBackups(t *testing.T) {
	saved, empty := rules.LocalClaim{Ref: "a/saved", UID: "saved"}, rules.LocalClaim{Ref: "a/empty", UID: "empty"}
	fresh, excluded := rules.LocalClaim{Ref: "a/new"}, rules.LocalClaim{Ref: "a/cache", UID: "saved", Excluded: true}
	s := standpoint{self: "node1", other: "node2",
		catalog: &Catalog{"saved": {BackupAt: time.Now()}, "empty": {Unused: true}}}
	// steps has an application for each list of claims.
	steps := func(applications ...[]rules.LocalClaim) []string {
		s.outage = rules.Outage{Down: []string{"node2"}}
		s.survey.pinned = map[string][]rules.PinnedWorkload{}
		for i, claims := range applications {
			w := rules.Workload{Namespace: "a", Name: fmt.Sprint(i)}
			s.outage.Pinned = append(s.outage.Pinned, w)
			s.survey.pinned["node2"] = append(s.survey.pinned["node2"], rules.PinnedWorkload{Workload: w, Claims: claims})
		}
		return words.Say(s.pods()).Get(healthcode.PodsPinned, "").Remedy
	}
	type claims = []rules.LocalClaim

	requireCommands(t, "a survivor without a Ready Node", steps(claims{saved}))

	s.ready = []string{"node1"}
	requireCommands(t, "no backups", steps(claims{fresh}))
	requireCommands(t, "all kinds of claims", steps(claims{saved, empty, fresh, excluded}),
		offCommand, "on node1: sudo shimctl volumes release a/cache a/new", restoreCommand)
	requireCommands(t, "an application without any backup", steps(claims{saved}, claims{excluded}),
		offCommand, restoreCommand)

	s.self, s.other = s.other, s.self
	requireCommands(t, "on the server without k3s", steps(claims{saved}), offCommand, restoreCommand)

	s.survey.pinned = map[string][]rules.PinnedWorkload{"node2": {
		{Claims: []rules.LocalClaim{saved}},
		{Claims: []rules.LocalClaim{empty, excluded}},
		{Claims: []rules.LocalClaim{fresh}, OtherReason: "nodeName"},
	}}
	requireCommands(t, "only some can move", s.stopping(), "on node1: sudo shimctl volumes move a/saved")

	s.catalog = nil
	requireCommands(t, "unknown backups", steps(claims{fresh}), offCommand, restoreCommand)
}

func TestVolumeMove_IsAnOutageOnlyIfItFails(t *testing.T) {
	const finish, goBack = "on node2: sudo shimctl volumes move default/spool",
		"on node1: sudo shimctl volumes move default/spool"

	run := func(name string, test func(w *world, m *VolumeMove, advises func(...string))) {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				m := VolumeMove{From: "node1", To: "node2", Holder: "node1"}
				advises := func(want ...string) {
					w.t.Helper()
					w.catalog.Store(&Catalog{"spool": {Move: m}})
					w.run(2 * surveyEvery)
					c := w.node1.condition(healthcode.PodsPending, "")
					requireCommands(w.t, c.Summary, c.Remedy, want...)
					w.require("it is down only with advice", c.Fails() == (len(want) > 0))
				}

				w.bindPrinter("")
				advises()
				test(w, &m, advises)
			})
		})
	}

	run("it dies, and is repeated", func(w *world, m *VolumeMove, advises func(...string)) {
		w.run(10 * time.Minute)
		advises()
		m.Dead = true
		advises(finish, goBack)
		w.node1.kill()
		advises(finish, goBack)

		m.Dead = false
		advises()
		w.require("the outage hasn't ended", w.node1.condition(healthcode.PodsPending, "").Status == health.Unknown)
	})

	run("the target is lost", func(w *world, _ *VolumeMove, advises func(...string)) {
		w.node2.powerOff()
		advises(goBack)
		advises(goBack)
		w.require("no restore is advised", !w.node1.reports(healthcode.PodsPinned))
	})

	run("the files are lost", func(w *world, m *VolumeMove, advises func(...string)) {
		m.Holder, m.Dead = "node2", true
		w.node2.powerOff()
		w.run(time.Minute)
		advises()
		w.require("it is pinned", w.node1.reports(healthcode.PodsPinned))
	})

	run("the pod doesn't start", func(w *world, m *VolumeMove, advises func(...string)) {
		w.podsCrash = true
		w.bindPrinter("node2")
		m.Holder, m.WasReady, m.ReadyBy = "node2", true, time.Now().Add(5*time.Minute)
		advises()
		w.run(10 * time.Minute)
		advises(goBack)
	})

	run("the pod fails much later", func(w *world, m *VolumeMove, advises func(...string)) {
		w.podsCrash = true
		w.bindPrinter("node2")
		m.Holder, m.WasReady, m.ReadyBy = "node2", true, time.Now().Add(-time.Hour)
		advises()
	})
}

func TestPinned_OptInIsMentionedWithoutAForecast(t *testing.T) {
	for value, want := range map[string]bool{"15m": true, "off": false, "": false} {
		simulate(t, func(w *world) {
			mentions := func(lines []string) bool {
				return strings.Contains(strings.Join(lines, "\n"), "automatic")
			}
			w.backUpPrinter()
			w.claims[0].SetAnnotations(map[string]string{rules.RecoverAnnotation: value})
			w.run(2 * surveyEvery)
			w.watchReports()
			w.require("the row's reasons for "+value, mentions(w.node1.row(printer).Why) == want)

			w.node2.powerOff()
			w.run(2 * idleEvery)
			c := w.node1.process.report.Get(healthcode.PodsPinned, "")
			w.require("the details for "+value, c.Fails() && mentions(c.Details) == want)
			w.require("no recovery is promised", !c.Waiting && len(c.Get(healthcode.Recoveries)) == 0)
		})
	}
}

func TestPinned_NamespacesOptInIsOnlyAHint(t *testing.T) {
	for _, mayList := range []bool{true, false} {
		simulate(t, func(w *world) {
			w.backUpPrinter()
			w.namespaceSays, w.forbidsNamespaces = "15m", !mayList
			w.run(2 * surveyEvery)
			w.watchReports()
			mentioned := strings.Contains(strings.Join(w.node1.row(printer).Why, "\n"), "automatic")
			w.require("the row mentions it if it can be read", mentioned == mayList)
			w.require("all is healthy", w.node1.healthy())

			w.node2.powerOff()
			w.awaitRescue(w.node1, 3*moveAfter)
		})
	}
}
