package decide

import (
	"slices"
	"testing"

	"kineshim/internal/damage/scope"
	"kineshim/internal/record"
)

func TestNotArmed_ReportsTheRehearsalWithoutPreventingAFailover(t *testing.T) {
	in := pairedPrimary()
	in.Peer.Unready = []string{"the standby b can't reach the witness"}
	if why := NotArmed(in); !slices.Equal(why, in.Peer.Unready) {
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
	for _, in.Peer.Unready = range [][]string{nil, {WitnessCannotVote(in)}} {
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

// fitness is what decides which node should be the primary.
type fitness struct {
	vipsDown int
	disk     Disk
}

func allFitnesses() (all []fitness) {
	for vipsDown := range 3 {
		for _, d := range []Disk{{Roomy: true}, {}, {Low: true}, {Roomy: true, Damage: scope.Files},
			{Roomy: true, Damage: scope.Applications}, {Low: true, Damage: scope.Applications}} {
			all = append(all, fitness{vipsDown, d})
		}
	}
	return all
}

func withFitness(in *Input, local, peer fitness) *Input {
	in.Local.VIPsDown, in.Local.Disk = local.vipsDown, local.disk
	in.Peer.VIPsDown, in.Peer.Disk = peer.vipsDown, peer.disk
	return in
}

// Each node has a fault that would make it hand over to a healthy one.
func TestSwitchover_NeverGoesBackAndForth(t *testing.T) {
	switches := func(primary, standby fitness) bool {
		return Decide(withFitness(pairedPrimary(), primary, standby)).Switch != ""
	}
	for _, x := range allFitnesses() {
		for _, y := range allFitnesses() {
			if switches(x, y) && switches(y, x) {
				t.Errorf("%+v and %+v hand over to each other", x, y)
			}
		}
	}
	if !switches(fitness{1, Disk{Roomy: true}}, fitness{0, Disk{Low: true}}) {
		t.Error("a primary without its virtual address keeps the role")
	}
}

// A standby relies on this before it asks for the role.
func TestPeerFitterBecause_PredictsHandingBack(t *testing.T) {
	for _, own := range allFitnesses() {
		if own.disk.unfitToServe() != "" { // it never gets the role
			continue
		}
		for _, other := range allFitnesses() {
			predicted := withFitness(pairedStandby(), own, other).PeerFitterBecause()
			plan := Decide(withFitness(pairedPrimary(), own, other))
			if handsBack := plan.Switch != "" || plan.Relief != ""; handsBack != (predicted != "") {
				t.Errorf("%+v with the peer %+v: predicted %q, but as the primary: switch %q, relief %q",
					own, other, predicted, plan.Switch, plan.Relief)
			}
		}
	}
}
