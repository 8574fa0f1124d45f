// Package mutant has deliberate bugs for builds of kineshim.
package mutant

import "kineshim/integration/harness/cluster"

// Mutant is a bug.
type Mutant struct {
	Name, Bug    string
	Replacements []cluster.Replacement
}

// The mutants. Each replacement is as small as the bug allows.
var (
	LeaseIgnored = Mutant{
		Name: "lease-ignored",
		Bug:  "a primary answers although it has not heard from a majority for longer than its lease",
		Replacements: []cluster.Replacement{{
			File: "failover/gate/gate.go",
			Old:  "	case leased:\n		return nil\n",
			New:  "	case leased || r != nil:\n		return nil\n",
		}},
	}
	BarrierSkipped = Mutant{
		Name: "barrier-skipped",
		Bug:  "a primary opens without a commit behind which all that its PostgreSQL shows is at the standby",
		Replacements: []cluster.Replacement{
			{
				File: "failover/actions/takeover.go",
				Old:  "	if err := n.Postgres.CommitEpoch(ctx, p.Epoch, n.Self, p.Timeline); err != nil {\n",
				New:  "	if err := ctx.Err(); err != nil && p.Epoch > 0 {\n",
			},
			{
				File: "kineshim/native/load.go",
				Old:  "	if err := commit(ctx, e.store, b); err != nil {\n		return fmt.Errorf(\"make the",
				New:  "	if err := ctx.Err(); err != nil && b.LeaseClock > 0 {\n		return fmt.Errorf(\"make the",
			},
			{ // the next primary would notice the lost rows before any client
				File: "kineshim/native/load.go",
				Old:  "	if meta.LastID < reached {\n",
				New:  "	if meta.LastID < reached && reached < 0 {\n",
			},
		},
	}
	CatchUpSkipped = Mutant{
		Name: "catch-up-skipped",
		Bug:  "a promoted primary serves its copy without the rows that its PostgreSQL has on top of it",
		Replacements: []cluster.Replacement{
			{
				File: "kineshim/native/load.go",
				Old:  "	m.changes = append(m.changes, keyspace.ChangeOf(r))\n",
				New:  "	_ = keyspace.ChangeOf(r)\n",
			},
			{ // the digest would find it before any client
				File: "kineshim/native/load.go",
				Old:  "	if err = k.Verify(meta.Digest); err == nil {\n",
				New:  "	if err = ctx.Err(); err == nil {\n",
			},
		},
	}
	NotAsked = Mutant{
		Name: "not-asked",
		Bug:  "the standby answers linearizable reads without asking the primary for its revision",
		Replacements: []cluster.Replacement{{
			File: "kineshim/unary.go",
			Old:  "	if !c.serializable {\n		at, err := d.replica.readIndexer.revision(ctx)",
			New:  "	if c.serializable && !c.serializable {\n		at, err := d.replica.readIndexer.revision(ctx)",
		}},
	}
	FalseClaim = Mutant{
		Name: "false-claim",
		Bug:  "a client is told that its write was not applied although the outcome is unknown",
		Replacements: []cluster.Replacement{{
			File: "kineshim/engine/outcome.go",
			Old:  `const OutcomeUnknown = "; whether the request was done is not known"`,
			New:  `const OutcomeUnknown = "; sorry"`,
		}},
	}
	LostCommitRepeated = Mutant{
		Name: "lost-commit-repeated",
		Bug: "an engine that does not know the outcome of a commit says that its writes were not applied, and the " +
			"endpoint repeats them",
		Replacements: []cluster.Replacement{{
			File: "kineshim/native/sequencer/sequencer.go",
			Old:  "		op.err = engine.InDoubt(q.Failure.Reason())\n",
			New:  "		op.err = engine.Unavailable(q.Failure.Reason())\n",
		}},
	}
	NotLookedUp = Mutant{
		Name: "not-looked-up",
		Bug:  "a repeated write is done without looking whether it was done before",
		Replacements: []cluster.Replacement{{
			File: "kineshim/native/kv/attempt.go",
			Old:  "	if !a.Again {\n		return nil, nil\n",
			New:  "	if !a.Again || a.ID != 0 {\n		return nil, nil\n",
		}},
	}
	ProgressAhead = Mutant{
		Name: "progress-ahead",
		Bug:  "watches are notified of a revision before they have received its events",
		Replacements: []cluster.Replacement{{
			File: "kineshim/watch/sender.go",
			Old:  "s.deliver(progress(noID, r.revision))",
			New:  "s.deliver(progress(noID, r.revision+1))",
		}},
	}
	AlwaysUnverified = Mutant{
		Name: "always-unverified",
		Bug:  "every promotion is labeled unverified, so each one cancels all watches",
		Replacements: []cluster.Replacement{{
			File: "failover/decide/restart.go",
			Old:  "record.Notes{UnverifiedPromotion: in.promotionMayLoseWrites()}",
			New:  "record.Notes{UnverifiedPromotion: true}",
		}},
	}
	TrustsOwnWAL = Mutant{
		Name: "trusts-own-wal",
		Bug:  "a restarted node serves without comparing its WAL with the other node's",
		Replacements: []cluster.Replacement{{
			File: "failover/state/input.go",
			Old:  "in.UnverifiedSinceStart = !s.Run.Verification.Done",
			New:  "in.UnverifiedSinceStart = false",
		}},
	}
)

// All are all mutants.
var All = []Mutant{LeaseIgnored, BarrierSkipped, CatchUpSkipped, NotAsked, FalseClaim, LostCommitRepeated, NotLookedUp,
	ProgressAhead, AlwaysUnverified, TrustsOwnWAL}
