package sim

import (
	"context"
	"slices"
	"strings"

	pb "kineshim/proto"
	"kineshim/status/words"
)

// statusScenarios check what an operator reads during a failure.
var statusScenarios = []scenario{
	{"the standby's status names the lost witness", func(w *world) {
		w.loseWitness()
		w.sleep(second)
		w.b.shows("the witness w is not reachable", "may lack")
		off(w.a)
		w.sleep(5 * second)
		w.b.shows("UTC (the reason then: the witness has", "is armed")
	}},
	{"the status names the way out if a solo primary doesn't start", func(w *world) {
		w.loseWitness()
		off(w.a)
		w.a.damage(func(_ *world, d *dataDir) { d.damage = badControlFile })
		on(w.a)
		w.sleep(5 * second)
		w.b.shows("on b run shimctl promote b --force", "is armed")
		w.a.change(func() { w.a.pg.dir.damage = intact })
	}},
	{"the status names an idle witness's read-only disk", func(w *world) {
		w.w.suffer("read-only", forever)
		w.sleep(noticeWithin)
		w.a.shows("its disk is not writable", "is armed")
	}},
	{"a replaced server's status doesn't claim an outage", func(w *world) {
		w.a.command(0, func(ctx context.Context, p *process) bool {
			r, err := p.control.Replace(ctx, &pb.ReplaceRequest{Node: "b", Alive: true})
			w.check.must(r.GetDone(), "b was not replaced: %v %v", r, err)
			return true
		})
		w.await("b is void", 30*second, func() bool { return w.b.status().Member("b").GetState().GetVoid() != "" })
		w.sleep(2 * second)
		w.a.takesOver(5 * second)
		w.b.shows("b is no longer a member", "UNAVAILABLE", "for a majority", "check a")
		w.b.suffer("replace", second)
	}},
	{"frozen disks are no reason to serve alone", func(w *world) {
		for _, m := range w.machines {
			defer m.slowDisk(40 * second)()
		}
		w.a.setPaused(true, 0)
		defer w.a.setPaused(false, 180*second)
		w.a.suffer("isolate", 2*second)
		w.sleep(4 * second)
		for range 25 {
			w.sleep(second)
			w.a.shows("", "--alone", "systemctl status")
			w.b.shows("", "--alone", "systemctl status")
		}
		w.b.shows("check the disks")
	}},
	{"the history tells switchovers apart", func(w *world) {
		w.b.promote()
		w.b.rearms()
		w.b.stop(second)
		w.a.rearms()
		var shown []string
		for _, e := range w.record().History {
			w.require(e.Kind != "promote" || e.Why == "the primary asks to be relieved",
				"version 0.2.0 sends an alarm for %q", e.Why)
		}
		for _, e := range w.record().Events() {
			if e.Kind == "promote" {
				shown = append(shown, e.Why)
			}
			w.require(!strings.Contains(e.Why, "["), "the history shows a note: %s", e.Why)
		}
		want := []string{"switchover: shimctl promote, by an operator", "switchover: b was stopped"}
		w.require(slices.Equal(shown, want), "the history has %q, want %q", shown, want)
	}},
}

// shows requires that the headline, reasons and advice of the machine's status contain the first
// text, and none of the others.
func (m *machine) shows(want string, unwanted ...string) {
	r := m.report()
	text := strings.Join(slices.Concat([]string{words.Headline(r)}, r.Why(), r.Do()), "\n")
	wrong := slices.ContainsFunc(unwanted, func(s string) bool { return strings.Contains(text, s) })
	m.w.require(strings.Contains(text, want) && !wrong, "want %q without %q, but the status on %s is:\n%s",
		want, unwanted, m.name, text)
}
