package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/status/overview"
	"kineshim/status/overview/terminal"
	"kineshim/testkit/testenv"
)

// outageScreens are the texts about one outage. The lines of short and wide are whole.
type outageScreens struct {
	outageState
	overview             overview.Overview
	short, wide, wrapped string
	alarmSteps           []string
}

func screensOf(s outageState) outageScreens {
	report := s.report()
	o := overview.New(report, overview.Facts{
		Now: s.now, Primary: "a", Members: []overview.Member{{Name: "a"}, {Name: "b"}, {Name: "w", Witness: true}},
	})
	o.Age = time.Minute
	render := func(t *terminal.Text) string {
		t.Overview(o, s.now)
		return t.String()
	}

	return outageScreens{
		outageState: s, overview: o, alarmSteps: report.Sanitized().Do(),
		short: render(&terminal.Text{}), wide: render(&terminal.Text{Wide: true}),
		wrapped: render(&terminal.Text{Columns: 80, SeenBy: "a"}),
	}
}

// rule is broken if premise holds, and conclusion doesn't.
type rule func(name string, premise, conclusion bool)

func TestOutage_AdviceFitsTheTrueState(t *testing.T) {
	applied := map[string]bool{}
	heights := map[int]int{}
	for seed := range testenv.Seeds(2000) {
		s := screensOf(generateOutage(seed))
		check := func(name string, premise, conclusion bool) {
			applied[name] = applied[name] || premise
			if premise && !conclusion {
				t.Fatalf("seed %d: %s\n%+v\n%s\nWith --wide:\n%s", seed, name, s.outageState, s.wrapped, s.wide)
			}
		}

		s.checkScreen(check)
		s.checkPlans(check)
		for line := range strings.Lines(s.wide) {
			s.checkStep(check, strings.TrimSpace(line))
		}
		heights[strings.Count(s.wrapped, "\n")]++
	}

	t.Log("screens by their lines at 80 columns:", heights)
	for name, ok := range applied {
		if !ok {
			t.Errorf("never applied: %s", name)
		}
	}
}

func (s outageScreens) checkScreen(check rule) {
	says := func(text string) bool { return strings.Contains(s.short, text) }
	check("it fits 24 lines", true, strings.Count(s.short, "\n") <= 24)
	check("it has a step", true, says("  do: "))
	check("it has no reasons", true, !says("why:"))
	check("two servers are never one name", true, !strings.Contains(s.wide, "a and b"))
	check("a restore follows node off", says("after node off"), says("sudo shimctl node off b"))
	check("a machine that is up isn't given up at first", !s.servers["b"].isSilent(), !says("node off"))
	check("a planned shutdown isn't given up at first", s.servers["b"] == shutDown, !says("node off"))

	for name, state := range s.servers {
		check("a starting k3s is awaited", state == k3sStarting, says("wait until k3s on "+name))
		check("a starting k3s isn't repaired", state == k3sStarting, !strings.Contains(s.wide, "check k3s on "+name))
		check("a broken k3s has one step", state == k3sBroken, strings.Count(s.short, "check k3s on "+name) == 1)
		check("a dead server has one step", state == dead, strings.Count(s.short, "check the power") == 1)
	}

	for _, cause := range s.overview.Causes {
		check("each cause has a step of its own", true, len(cause.Do) > 0)
	}

	for _, step := range s.alarmSteps {
		check("alarms have no command that the status lacks", strings.Contains(step, "shimctl"),
			strings.Contains(s.wide, step))
	}
	for _, plan := range s.overview.Plans {
		for _, step := range slices.Concat(plan.Do, plan.Fallbacks) {
			check("alarms keep their commands", true, slices.Contains(s.alarmSteps, step))
		}
	}
}

func (s outageScreens) checkPlans(check rule) {
	fates := map[string]bool{}
	for _, plan := range s.overview.Plans {
		check("applications with the same fate are grouped", true, !fates[plan.Fate])
		fates[plan.Fate] = true
	}

	for name, kind := range s.applications {
		plans := slices.DeleteFunc(slices.Clone(s.overview.Plans), func(p overview.Plan) bool {
			return !slices.Contains(p.Applications, name)
		})
		check("each application has one plan", true, len(plans) == 1)

		plan := plans[0]
		steps := strings.Join(plan.Do, "\n")
		check("a recovery is promised only if it happens", true, strings.Contains(plan.Fate, "recover") == s.recovers(name))
		check("a recovery needs no step", s.recovers(name), len(plan.Do)+len(plan.Fallbacks) == 0)
		check("a recovery shows its progress", kind == beingRecovered, plan.Fate == "recovering, 40%")

		start := s.now.Add(5*time.Minute - s.silentFor)
		check("a recovery has its time", kind == optedIn && s.recovers(name) && start.After(s.now),
			strings.Contains(plan.Fate, "starts at "+start.Local().Format("15:04")))

		isLost := s.lost() == "b" && s.servers["b"] == dead
		restores := strings.Contains(steps, "volumes restore --server b") || strings.Contains(steps, name+"-data")
		hasBackup := slices.Contains([]applicationKind{optedIn, obstructed, backedUp, halfBackedUp}, kind)
		check("what stays down has its restore", isLost && hasBackup && !s.recovers(name), restores)
		check("no restore that can't help", !hasBackup, !restores)
	}
}

var shimctlCommand = regexp.MustCompile(`(?:on (\w+): )?(?:sudo |: )shimctl ([^.,]*?)$`)

func (s outageScreens) checkStep(check rule, line string) {
	match := shimctlCommand.FindStringSubmatch(line)
	if match == nil {
		return
	}
	runOn, args := match[1], strings.Fields(match[2])
	is := func(words ...string) bool { return slices.Equal(args[:min(len(args), len(words))], words) }
	has := func(text string) bool { return strings.Contains(line, text) }

	check("every command parses", true, parseCommand(args) == nil)

	givesUp := is("node", "off") || is("volumes", "restore") || is("volumes", "release")
	check("a server is given up only on one that works", givesUp, s.lost() != "" && runOn == s.survivor())
	check("only the lost server is given up", is("node", "off") || has("--server"), args[len(args)-1] == s.lost())
	check("only a working server is promoted", is("promote"), s.servers[args[len(args)-1]] == working)

	check("node off has its precondition", is("node", "off"), has("no power") || has("switch that server off"))
	check("node off isn't repeated", is("node", "off"), !s.provenOff || s.lost() != "b")
	check("a restore has its precondition", is("volumes"), has("after node off") || has("can't come back"))
	check("a restore has its price", is("volumes", "restore"), has("(10 min ago) and lose later changes"))
	check("a release has its price", is("volumes", "release"), has("may start EMPTY"))

	for _, claim := range args[min(2, len(args)):] {
		application := strings.TrimSuffix(claim, "-data")
		check("a recovery isn't preempted", is("volumes", "restore") && claim != application, !s.recovers(application))
		check("no backed-up claim is released", is("volumes", "release"), strings.HasSuffix(claim, "-cache"))
	}
}

// parseCommand parses a command line of shimctl, without running it.
func parseCommand(args []string) error {
	cmd, args, err := newRoot(command.NewApp(nil, nil, nil)).Find(args)
	if err != nil {
		return err
	}
	if err := cmd.ParseFlags(args); err != nil {
		return err
	}
	return cmd.ValidateArgs(cmd.Flags().Args())
}
