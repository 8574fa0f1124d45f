package sim

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	pb "kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/checks/checkstest"
	"kineshim/status/collector"
	"kineshim/status/statustext"
	"kineshim/testkit/testenv"
)

// This file reads the status on each server in every combination of lost members and cut links. It
// judges the plan by the injected faults, and follows each of its choices in a world of its own.
// The plan of a witness that reaches no server is tested in status/witnesschecks.

// settleWithin is longer than a restarted server waits for the other one.
const settleWithin = 30 * second

var (
	// destructive matches a step that gives up a member or data.
	destructive  = regexp.MustCompile(`--alone|--force|--accept-loss|--from|shimctl \w+ replace`)
	isFallback   = regexp.MustCompile(destructive.String() + `|^to narrow it down|an election must|emergency\.md$`)
	namesNobody  = regexp.MustCompile(`(?i).*(this|other) (data )?node.*`)
	bringsBack   = regexp.MustCompile(`bring back (\w)\b(?: or (\w)\b)?`)
	repairsLink  = regexp.MustCompile(`^check the network and firewall between (\w) and (\w)$`)
	isLastResort = regexp.MustCompile(`^only if (\w)(?: is| and (\w) are both) permanently lost, give up .*writes.*` +
		`On (\w): sudo shimctl (.*)$`)
)

// beforeFailure are the states in which the failure finds the cluster. Their own faults end with it.
var beforeFailure = []scenario{
	{"paired", func(*world) {}},
	{"paused", func(w *world) {
		w.a.setPaused(true, 5*second)
		w.await("b knows of the pause", 10*second, func() bool { return w.b.status().GetPaused() })
	}},
	{"solo without the witness", (*world).loseWitness},
	{"solo without the standby", (*world).loseStandby},
	{"solo unknown to the standby", func(w *world) {
		w.b.isolate()
		w.await("a is solo", 5*second, w.solo)
		w.a.takesOver(5 * second)
	}},
}

// faultSet is one combination of faults.
type faultSet struct {
	before scenario
	lost   []string
	// cut has links between survivors, as in "ab".
	cut []string
	// restarted means that the survivors have lost power too, and so all that they knew of the others.
	restarted bool
}

func (f faultSet) String() string {
	return fmt.Sprintf("%s,lost=%s,cut=%s,restarted=%v", f.before.name, strings.Join(f.lost, "+"),
		strings.Join(f.cut, "+"), f.restarted)
}

func allFaultSets() (all []faultSet) {
	for _, before := range beforeFailure {
		for _, lost := range subsets([]string{"a", "b", "w"}) {
			links := slices.DeleteFunc([]string{"ab", "aw", "bw"}, func(link string) bool {
				return strings.ContainsAny(link, strings.Join(lost, ""))
			})
			for _, cut := range subsets(links) {
				all = append(all, faultSet{before, lost, cut, false}, faultSet{before, lost, cut, true})
			}
		}
	}
	return all
}

func subsets(of []string) [][]string {
	all := [][]string{nil}
	for _, element := range of {
		for _, subset := range all {
			all = append(all, append(slices.Clone(subset), element))
		}
	}
	return all
}

// simulate calls then once the cluster has done what it can about the failure.
func (f faultSet) simulate(t *testing.T, then func(*world)) {
	o := options{seed: 1, timing: defaultTiming, snapshotAfter: 8, clientEvery: second}
	simulate(t, o, nil, func(w *world) {
		w.poll = 100 * ms
		w.await("a writes", 5*second, w.a.writes())
		f.before.run(w)

		for _, m := range w.machines {
			if f.restarted || slices.Contains(f.lost, m.name) {
				off(m)
			}
		}
		for _, link := range []string{"ab", "aw", "bw"} {
			x, y := w.named(link[:1]), w.named(link[1:])
			w.repairLink(x, y)
			if slices.Contains(f.cut, link) {
				w.cutBetween(x, y)
			}
		}
		for _, m := range w.machines {
			if !m.on && !slices.Contains(f.lost, m.name) {
				on(m)
			}
		}

		w.sleep(settleWithin)
		then(w)
	})
}

func (w *world) repairLink(x, y *machine) {
	w.setCut(x, y, false)
	w.setCut(y, x, false)
}

func TestOutagePlan_HoldsInEveryFailure(t *testing.T) {
	testenv.Slow(t, "simulates each combination of faults")

	for _, f := range allFaultSets() {
		if slices.Contains(f.lost, "a") && slices.Contains(f.lost, "b") {
			continue
		}

		t.Run(f.String(), func(t *testing.T) {
			t.Parallel()

			var choices []func(*world)
			f.simulate(t, func(w *world) {
				for _, m := range w.machines[:2] {
					if m.runs() {
						choices = append(choices, m.judgePlan()...)
					}
				}
				if len(choices) > 0 {
					choices[0](w) // this saves a simulation
					choices = choices[1:]
				}
			})

			for _, follow := range choices {
				f.simulate(t, follow)
			}
		})
	}
}

// outagePlan is what shimctl status --wide prints about a server's problems.
type outagePlan struct {
	isOutage bool
	// down has the summaries of the causes, and text everything.
	down, text string
	// fallbacks are the steps that a short status leaves out.
	steps, fallbacks []string
}

// readPlan returns the plan as it is once the failure has lasted for an hour, with all late steps.
func (m *machine) readPlan() (p outagePlan) {
	status, collector := m.status(), collector.Collector{Self: m.name}
	var report health.Report
	for _, at := range []time.Time{time.Now(), time.Now().Add(time.Hour)} {
		report = collector.Collect(at, checks.Datastore(status, time.Now()), checkstest.Members(status))
	}

	outage := report.Get(health.DatastoreUnavailable, "")
	p.isOutage = outage.Fails()
	for _, c := range statustext.Overview(status, report).Causes {
		p.down += c.Summary + " "
		p.steps = slices.Concat(p.steps, c.Do, c.Fallbacks)
		p.fallbacks = append(p.fallbacks, c.Fallbacks...)
		lines := slices.Concat([]string{c.Summary}, c.Do, c.Fallbacks, c.Consequences, c.Details)
		p.text += strings.Join(lines, "\n") + "\n"
	}

	// Alarms, and a witness that reaches this server, show the condition's remedy.
	m.w.require(!p.isOutage || slices.Equal(p.steps, outage.Remedy), "%s shows\n%s\nbut sends %q",
		m.name, p.text, outage.Remedy)
	return p
}

// isServed reports whether the server's clients get answers, from it or from the other one.
func (m *machine) isServed() bool {
	return m.serves() || (m.other().serves() && m.w.connected(m, m.other()))
}

// judgePlan checks the server's plan, and returns a function that follows each choice in it.
func (m *machine) judgePlan() (choices []func(*world)) {
	w, name, p := m.w, m.name, m.readPlan()
	require := func(ok bool, format string, args ...any) {
		w.require(ok, "%s; the status on %s:\n%s", fmt.Sprintf(format, args...), name, p.text)
	}

	require(p.isOutage != m.isServed(), "its clients are served: %v", m.isServed())
	if !p.isOutage {
		return nil
	}

	for _, o := range w.machines {
		isDown := o != m && !w.connected(m, o)
		// Behind a cut link to the witness, a server may know from the other one that the witness runs.
		isKnownToRun := o == w.w && w.connected(m, m.other()) && w.connected(m.other(), o)
		require(strings.Contains(p.down, o.name+" is unreachable") == isDown || isKnownToRun,
			"%s is down or cut off: %v", o.name, isDown)
	}
	require(!namesNobody.MatchString(p.text), "a line names no server")
	require(len(p.steps) > 1 && strings.HasSuffix(p.steps[len(p.steps)-1], "docs/recover/emergency.md"),
		"the emergency page isn't last")

	// Each of these failures has a safe step, so a last resort is never the only way.
	require(!slices.Contains(p.fallbacks, p.steps[0]), "the safe step is a fallback")
	for _, step := range p.steps {
		require(slices.Contains(p.fallbacks, step) == isFallback.MatchString(step), "wrongly marked: %q", step)
	}

	isAlone := !w.connected(m, m.other()) && !w.connected(m, w.w)
	members := safeChoices(p.steps[0])
	require(!isAlone || slices.Equal(members, []string{m.other().name, "w"}), "it must first offer either member")
	for i := range max(1, len(members)) {
		choices = append(choices, func(w *world) { w.named(name).followSafeStep(i) })
	}

	want, offered := m.neededLastResort(), destructive.FindAllString(p.text, -1)
	if want == "" {
		require(len(offered) == 0, "no last resort applies")
		return choices
	}
	parts := isLastResort.FindStringSubmatch(p.steps[len(p.steps)-2])
	require(len(offered) == 1 && parts != nil, "want one last resort, just before the page")
	require(parts[3] == name && parts[4] == want, "want %q on %s", want, name)
	require(parts[1] == m.other().name && (parts[2] == "w") == isAlone, "the condition is wrong")
	return append(choices, func(w *world) { w.named(name).followLastResort() })
}

// neededLastResort returns the only command that makes this server serve without those that it can't
// reach; "" if it needs none, or must not use one.
func (m *machine) neededLastResort() string {
	w := m.w
	switch {
	case w.connected(m, m.other()):
		return ""
	case !w.connected(m, w.w):
		return "serve --alone"
	case w.connected(m.other(), w.w), w.record().InSyncHas(m.name):
		return ""
	}
	return "promote " + m.name + " --force"
}

// safeChoices returns the members that a step says to bring back, the preferred one first.
func safeChoices(step string) (members []string) {
	for _, match := range bringsBack.FindAllStringSubmatch(step, -1) {
		members = append(members, match[1:]...)
	}
	return slices.DeleteFunc(members, func(name string) bool { return name == "" })
}

// followSafeStep requires that a choice in the first step restores the service, without a loss. The
// second choice may only restore the majority: the next plan must then be enough.
func (m *machine) followSafeStep(choice int) {
	w, p := m.w, m.readPlan()
	members, link := safeChoices(p.steps[0]), repairsLink.FindStringSubmatch(p.steps[0])

	switch {
	case len(members) > choice:
		returning := w.named(members[choice])
		w.repairLink(m, returning)
		if !returning.on {
			on(returning)
		}
	case link != nil:
		w.repairLink(w.named(link[1]), w.named(link[2]))
	default:
		w.require(false, "the status on %s doesn't begin with a safe step:\n%s", m.name, p.text)
	}

	served := w.run(settleWithin+noticeWithin, m.isServed)
	if !served && choice > 0 {
		m.judgePlan()
		m.followSafeStep(0)
		return
	}
	w.require(served, "choice %d of the first step wasn't enough for %s:\n%s", choice, m.name, p.text)
	w.await("a write succeeds", settleWithin, w.writes())
	w.require(w.check.losses == 0, "the safe step has lost writes")
}

// followLastResort requires that the command is accepted as things are, and that the server serves
// once the step's condition is true.
func (m *machine) followLastResort() {
	w, p := m.w, m.readPlan()
	parts := isLastResort.FindStringSubmatch(p.steps[len(p.steps)-2])
	control, other := m.process.control, w.named(parts[1])

	if parts[4] == "serve --alone" {
		preview, err := control.PreviewAlone(w.t.Context(), &pb.PreviewAloneRequest{})
		w.require(preview.GetPossible(), "%s refuses to serve alone: %v %v", m.name, preview, err)

		off(other, w.named(parts[2]))
		w.require(m.serveAlone(), "%s doesn't serve alone", m.name)
	} else {
		preview, err := control.PreviewForce(w.t.Context(), &pb.PreviewForceRequest{Node: m.name})
		w.require(preview.GetPossible(), "%s refuses the forced promotion: %v %v", m.name, preview, err)

		off(other)
		m.force(0)
	}
	m.takesOver(settleWithin)
}
