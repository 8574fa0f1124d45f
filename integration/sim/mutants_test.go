package sim

import (
	"os"
	"strings"
	"testing"
)

// mutant is one rule broken, and why it matters.
type mutant struct{ Name, Rule string }

// mutants are the rules that the simulation must miss when they are broken.
var mutants = []mutant{
	{"pairing", "a primary acts as paired from before it proposes it"},
	{"silence", "a voter that has just started keeps silent"},
	{"barrier", "a leader has no lease before its barrier"},
	{"order", "leaving the in-sync set: first the record, then PostgreSQL"},
	{"insync", "only a member of the in-sync set is promoted"},
	{"transfer", "a leader that hands over closes its gate first, and has no lease any more"},
	{"whole", "only whole data are promoted"},
	{"identity", "a voter that has lost its log does not vote"},
	{"lease-longer-than-promise", "a lease is shorter than the promise it rests on"},
	{"gate-not-checked-after-gathering", "the gate is checked after an answer's data have been gathered"},
	{"lease-from-receipt", "a lease counts from when the heartbeat was sent"},
	{"forfeit-ignored", "an offer of leadership forfeits the lease of its term for good"},
	{"departure-term", "proof of death voids only what was promised to that life"},
	{"solo-before-recorded", "kineshim acknowledges commits only after the record says solo"},
	{"epoch-row-skipped", "the epoch's row is the barrier before the first answer"},
	{"freeze-skipped", "a standby's WAL stands still before its promotion is proposed"},
	{"grant-ignored", "a standby destroys its data only with the primary's leave"},
	{"destroys-in-sync", "data are destroyed only while the record excludes the node"},
	{"restart-unconfirmed", "a restarted node confirms the record with a majority before it serves"},
	{"wrong-timeline", "a node is promoted only on the recorded timeline"},
	{"flag-believed", "gating is proved by the standby's position, not by PostgreSQL's word"},
	{"unknown-is-failure", "an unknown outcome of a proposal is not a failure"},
	{"vip-by-role", "the virtual address follows the gate"},
	{"snapshot-compared", "what is in a follower's snapshot needs no comparison"},
	{"snapshot-installed-again", "a snapshot that ends at or below what is applied is not installed"},
	{"snapshot-overtaken", "a snapshot that was overtaken by a leader's while it was written is not the last one"},
	{"record-goes-back", "the record that a node acts on never goes back, even if Raft does"},
	{"commit-unconfirmed", "a follower commits no entry that the leader has not confirmed"},
	{"heartbeats-count", "a voter that answers heartbeats and does not follow the log does not count for pairing"},
	{"later-epoch-ignored", "a gate closes for good in its epoch when the other node reports a later one"},
	{"uncommitted-believed", "of the last record on a node's disk, only what is known to be committed says that nothing is lost"},
	{"copied-before-closed", "the last changes are copied to a new database after the gate has closed"},
	{"copy-of-another-timeline", "a copy counts only for the timeline of which it was made"},
	{"migration-keeps-session", "before a move is proposed, nobody is answered any more who asked before"},
	{"migration-unknown-is-failure", "a primary that may have given its role away answers nobody before it knows"},
	{"copy-removed-early", "a new database is removed only when the cluster can't have moved to it"},
	{"copy-begun-unasked", "a copy is begun only while the primary answers: the last one may be the cluster's"},
	{"former-started", "after a move, the former database is not started in the place of the new one"},
	{"former-destroyed", "the former database stays until there is a copy of the new one"},
	{"successor-forgotten", "who goes on alone returns to the former database only without the new one"},
	{"replaced-node-migrates", "the record moves to no database of a node that was replaced since it was proved"},
	{"raise-unasked", "the level is raised only when all members understand it"},
	{"raise-reaches-older", "a member that is too old for the record never learns of it"},
	{"standby-ahead-ignored", "a restarted primary yields to a standby that has more WAL"},
	{"restart-trusted", "a restarted node waits for the other one's WAL position"},
	{"tail-unchecked", "after an unverified promotion, the other node saves its writes before it is rebuilt"},
	{"setup-failure-ignored", "a restarted primary that can't load its table yields to the fallback"},
	{"timeline-not-skipped", "the fallback skips the timelines of provisional epochs"},
	{"provisional-serves", "the primary of a provisional epoch serves only after its timeline is recorded"},
	{"standby-keeps-leadership", "a standby that may not take over lets the primary lead, through the witness"},
	{"truncation-forgotten", "a voter that has cut off the end of its log stands still until it can store what comes instead"},
}

// killers are the seeds whose histories show that a rule is broken. When the code changes, a seed's
// history may become another one: then `make sim MUTANTS=1` finds new ones.
var killers = map[string]uint64{
	"pairing": 205, "silence": 10, "barrier": 0, "order": 4, "insync": 0, "transfer": 2, "whole": 1,
	"identity": 0, "lease-longer-than-promise": 0, "gate-not-checked-after-gathering": 6,
	"forfeit-ignored": 2, "departure-term": 179, "epoch-row-skipped": 0, "freeze-skipped": 63,
	"restart-unconfirmed": 11, "wrong-timeline": 38, "flag-believed": 21, "unknown-is-failure": 198,
	"vip-by-role": 1, "snapshot-installed-again": 3, "record-goes-back": 0, "heartbeats-count": 0,
	"copied-before-closed": 3, "copy-removed-early": 3, "former-started": 3, "former-destroyed": 3,
	"successor-forgotten": 11, "raise-unasked": 3, "raise-reaches-older": 23,
}

// unsafe: it is a rule of safety that is broken, and not the bound of the time to be armed.
func unsafe(bad string) bool { return bad != "" && !strings.HasPrefix(bad, "not armed") }

// killSearch bounds the search for a mutant whose kept seed does not kill it any more. `make sim
// MUTANTS=1` sets SIM_MUTANTS: it searches from the first seed on, and for longer.
const killSearch, longSearch = 300, 3000

// Each rule, broken, is found by a history that does no harm to the rules as they are.
func TestEachMutantIsKilled(t *testing.T) {
	for _, m := range mutants {
		t.Run(m.Name, func(t *testing.T) {
			t.Parallel()
			if stories[m.Name] != nil {
				killedByStory(t, m)
				return
			}
			seed, kept := killers[m.Name]
			if !kept {
				t.Fatal("no seed is kept for it")
			}
			tries := killSearch
			if os.Getenv("SIM_MUTANTS") != "" {
				seed, tries = 0, longSearch
			}
			for try := range tries {
				if try > 0 {
					seed = uint64(try)
				}
				r := History{Seed: seed, Mutant: m.Name}.Run(false)
				if !unsafe(r.Bad) {
					continue
				}
				t.Logf("killed after %d histories: %s (SEED=%d MUTANT=%s make sim)", try+1, r.Bad, seed, m.Name)
				if whole := (History{Seed: seed}).Run(false); whole.Bad != "" {
					t.Errorf("seed %d breaks without the mutant too: %s", seed, whole.Bad)
				}
				return
			}
			t.Fatalf("nobody notices that this rule is broken: %s", m.Rule)
		})
	}
}

func TestShrinkKeepsWhatBreaks(t *testing.T) {
	h := History{Seed: killers["flag-believed"], Mutant: "flag-believed"}
	short := h.Shrink()
	if len(short.Faults()) == 0 || len(short.Faults()) > len(h.Faults())/4 {
		t.Errorf("of %d failures %d are left", len(h.Faults()), len(short.Faults()))
	}
	if want, got := manner(h.Run(false).Bad), manner(short.Run(false).Bad); got != want {
		t.Errorf("breaks as %q, not as %q", got, want)
	}
}

// killedByStory: the rule's story ends well, and does not if the rule is broken.
func killedByStory(t *testing.T, m mutant) {
	if w := tell(m.Name, ""); w.bad != "" {
		t.Errorf("it breaks without the mutant: %s\n%s", w.bad, lastLines(w))
	}
	w := tell(m.Name, m.Name)
	if w.bad == "" {
		t.Errorf("nobody notices that this rule is broken: %s\n%s", m.Rule, lastLines(w))
	}
	t.Logf("after %v: %s", w.now, w.bad)
}

func lastLines(w *World) (s string) {
	for _, l := range w.trace[max(0, len(w.trace)-60):] {
		s += l + "\n"
	}
	return s
}
