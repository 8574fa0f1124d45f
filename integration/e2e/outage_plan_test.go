package e2e

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/testenv"
)

// These keys are written before an outage: the first to both servers, the second by a solo primary.
const replicatedKey, soloKey = "/plan/replicated", "/plan/solo"

var (
	printedSteps = regexp.MustCompile(`(?m)^  do:   .*(\n {8}.*)*`)
	bringsBack   = regexp.MustCompile(`^bring back (\w+)(?: (or|and) (\w+))?`)
	lastResort   = regexp.MustCompile(`^only if .* permanently lost, .* On (\w+): sudo shimctl (.*)$`)
	asksToType   = regexp.MustCompile(`type: (.*)`)
)

// outage is a cluster whose operator knows only what the status prints.
type outage struct {
	*rig
	t *testing.T
	// first is the primary before the outage, and second its standby.
	first, second string
}

// integration/sim judges the plans of all other states.
func TestOutagePlan_WorksAsPrinted(t *testing.T) {
	testenv.Long(t, "cluster-test")

	for name, run := range map[string]func(outage){
		"the witness and then the primary fail, and the primary returns": func(o outage) {
			o.goSoloWithout(cluster.Witness)
			o.kill(o.first)
			o.followSafeStep(o.plan(o.second, "serve --alone"))
			o.requireKeys(o.second, true)
		},
		"a standby that is behind waits for the primary": func(o outage) {
			o.leaveStandbyBehind()
			o.followSafeStep(o.plan(o.second, "promote "+o.second+" --force"))
			o.requireKeys(o.second, true)
		},
		"a standby that is behind is forced": func(o outage) {
			o.leaveStandbyBehind()
			o.followLastResort(o.plan(o.second, "promote "+o.second+" --force"), false)
			o.requireKeys(o.second, false)
		},
		"the primary serves alone": func(o outage) {
			o.create(o.t, o.first, soloKey)
			must(o.t, o.FreezeKineshim(cluster.Witness)) // so that the primary can't go solo
			o.kill(o.second, cluster.Witness)
			o.followLastResort(o.plan(o.first, "serve --alone"), false)
			o.requireKeys(o.first, true)
		},
		"a standby that is behind serves alone": func(o outage) {
			o.leaveStandbyBehind(cluster.Witness)
			o.followLastResort(o.plan(o.second, "serve --alone"), true)
			o.requireKeys(o.second, false)
		},
		"only the witness is left, and the servers return": func(o outage) {
			o.goSoloWithout(o.second)
			o.kill(o.first)
			o.followSafeStep(o.plan(cluster.Witness, "restore.md#recover-on-new-machines"))
			o.requireKeys(o.second, true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, _ := ownCluster(t, func(*cluster.Options) {})
			primary := r.primary(t)
			r.create(t, primary, replicatedKey)
			run(outage{r, t, primary, cluster.Other(primary)})
		})
	}
}

func (o outage) kill(members ...string) {
	for _, member := range members {
		must(o.t, o.KillNode(member))
	}
}

func (o outage) goSoloWithout(member string) {
	o.kill(member)
	o.waitMode(o.t, o.first, "solo", failoverWithin)
	o.create(o.t, o.first, soloKey)
}

// leaveStandbyBehind loses the primary and the given members, while the standby lacks soloKey.
func (o outage) leaveStandbyBehind(alsoLost ...string) {
	o.goSoloWithout(o.second)
	o.kill(append(alsoLost, o.first)...)
	o.start(o.t, o.second)
}

// plan returns the steps of the member's short status, and then those that --wide adds. It waits until a
// last resort with this ending precedes the emergency page.
func (o outage) plan(member, ending string) (steps []string) {
	var short, wide string
	o.eventually(o.t, "the plan of "+member, func(ctx context.Context) error {
		short, wide = o.status(ctx, member), o.status(ctx, member, "--wide")

		steps = stepsIn(wide)
		last := len(steps) - 1
		if last < 2 || !strings.HasSuffix(steps[last-1], ending) || !strings.HasSuffix(steps[last], "emergency.md") {
			return fmt.Errorf("want %q, and then the emergency page:\n%s", ending, wide)
		}
		if first := stepsIn(short); len(first) >= last || !slices.Equal(first, steps[:len(first)]) {
			return fmt.Errorf("want the first of the steps %q, without the last resort:\n%s", steps, short)
		}
		return nil
	})

	o.t.Logf("the status on %s:\n%s\nwith --wide:\n%s", member, short, wide)
	if !bringsBack.MatchString(steps[0]) || strings.Contains(short+wide, "this node") {
		o.t.Fatal("the plan must begin with the safe step, and name the servers")
	}
	return steps
}

func (o outage) status(ctx context.Context, member string, flags ...string) string {
	if member == cluster.Witness {
		return witnessStatus(ctx, o.Cluster, flags...)
	}
	status, _ := o.run(ctx, member, "", append([]string{"status"}, flags...)...) // it fails in an outage
	return status
}

func stepsIn(status string) []string {
	return strings.Split(strings.TrimPrefix(printedSteps.FindString(status), "  do:   "), "\n        ")
}

func (o outage) followSafeStep(steps []string) {
	parts := bringsBack.FindStringSubmatch(steps[0])
	o.start(o.t, parts[1])
	if parts[2] == "and" {
		o.start(o.t, parts[3])
	}
}

// followLastResort runs the printed command, and confirms it in the way that the command asks for.
func (o outage) followLastResort(steps []string, wantsForce bool) {
	parts := lastResort.FindStringSubmatch(steps[len(steps)-2])
	if parts == nil {
		o.t.Fatalf("the last resort lacks its condition or its server: %q", steps)
	}
	server, args := parts[1], strings.Fields(parts[2])

	// For a few seconds, the members still remember those that were lost.
	var shown string
	o.eventually(o.t, "the command shows the loss", func(ctx context.Context) error {
		if shown, _ = o.run(ctx, server, "", args...); !strings.Contains(shown, "Lost:") {
			return fmt.Errorf("%q: %s", args, shown)
		}
		return nil
	})
	o.t.Logf("shimctl %s:\n%s", parts[2], shown)

	if asks := strings.Contains(shown, "add --force"); asks != wantsForce {
		o.t.Fatalf("it asks for --force: %v, want %v", asks, wantsForce)
	}
	if wantsForce {
		args = append(args, "--force")
		shown, _ = o.run(o.t.Context(), server, "", args...) // it fails without the confirmation
	}

	phrase := asksToType.FindStringSubmatch(shown)
	if phrase == nil {
		o.t.Fatalf("it doesn't say what to type:\n%s", shown)
	}
	if out, err := o.run(o.t.Context(), server, phrase[1]+"\n", args...); err != nil {
		o.t.Fatalf("shimctl %q: %v\n%s", args, err, out)
	}
}

func (o outage) run(ctx context.Context, server, input string, args ...string) (output string, err error) {
	cmd := o.shimctlCommand(ctx, server, args...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// requireKeys requires that the server's clients can write, and read what the plan has promised.
func (o outage) requireKeys(server string, wantSoloKey bool) {
	o.create(o.t, server, "/plan/after")

	if !o.has(o.t, server, replicatedKey) {
		o.t.Error("a write that both servers had is lost")
	}
	if has := o.has(o.t, server, soloKey); has != wantSoloKey {
		o.t.Errorf("the primary's last write exists: %v, want %v", has, wantSoloKey)
	}
}
