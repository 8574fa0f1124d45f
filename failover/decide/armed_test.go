package decide

import (
	"slices"
	"testing"

	"kineshim/internal/damage/scope"
	"kineshim/internal/record"
)

func TestNotArmed_ReportsTheRehearsalWithoutPreventingAFailover(t *testing.T) {
	in := pairedPrimary()
	in.Peer.Unready = "the standby b can't reach the witness"
	if why := NotArmed(in); !slices.Equal(why, []string{in.Peer.Unready}) {
		t.Errorf("reasons: %q", why)
	}
	if p := Decide(in); !p.Nothing() {
		t.Errorf("it acts on the report: %+v", p)
	}
	if p := Decide(with(in, died)); p.Relief == "" {
		t.Error("its PostgreSQL has died, and it doesn't ask the standby to take over")
	}
}

func TestNotArmed_NamesAProblemOfTheWitnessOnce(t *testing.T) {
	in := pairedPrimary()
	in.Raft.WitnessProblem = "its disk is full"
	for _, in.Peer.Unready = range []string{"", WitnessCannotVote(in)} {
		if why := NotArmed(in); !slices.Equal(why, []string{WitnessCannotVote(in)}) {
			t.Errorf("the standby reports %q; reasons: %q", in.Peer.Unready, why)
		}
	}
}

func TestSolo_WhileTheWitnessIsUnwritable(t *testing.T) {
	unwritable := func(in *Input) { in.Raft.WitnessUnwritable = true }
	if s := Decide(with(pairedPrimary(), unwritable)).Raft; s.Command.Kind != record.Solo {
		t.Errorf("paired: rule %q", s.Rule)
	}
	if s := Decide(with(joiningPrimary(), unwritable)).Raft; s.Action != None {
		t.Errorf("solo: rule %q", s.Rule)
	}
}

// Each node has a fault that would make it hand over to a healthy one.
func TestSwitchover_NeverGoesBackAndForth(t *testing.T) {
	type node struct {
		vipsDown int
		disk     Disk
	}
	switches := func(primary, standby node) bool {
		in := pairedPrimary()
		in.Local.VIPsDown, in.Local.Disk = primary.vipsDown, primary.disk
		in.Peer.VIPsDown, in.Peer.Disk = standby.vipsDown, standby.disk
		return Decide(in).Switch != ""
	}
	var all []node
	for vipsDown := range 3 {
		for _, d := range []Disk{{Roomy: true}, {}, {Low: true}, {Roomy: true, Damage: scope.Files},
			{Roomy: true, Damage: scope.Applications}, {Low: true, Damage: scope.Applications}} {
			all = append(all, node{vipsDown, d})
		}
	}
	for _, x := range all {
		for _, y := range all {
			if switches(x, y) && switches(y, x) {
				t.Errorf("%+v and %+v hand over to each other", x, y)
			}
		}
	}
	if !switches(node{1, Disk{Roomy: true}}, node{0, Disk{Low: true}}) {
		t.Error("a primary without its virtual address keeps the role")
	}
}
