package observe

import (
	"context"
	"errors"
	"slices"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/state"
	"kineshim/internal/damage"
)

// recheck repeats the checks behind the known findings, if that is due, and withdraws those that pass.
func recheck(ctx context.Context, n *datanode.Node) {
	before := n.State()
	if !before.RecheckDue(n.Now()) {
		return
	}

	ctx, cancel := cancelWhen(ctx, n, func(s *state.State) bool { return !s.CanRecheck() })
	defer cancel()
	findings := before.FindingsToRecheck()
	var r damage.Report
	if known := findings.Of(damage.FileScrub); len(known) > 0 {
		r = n.Postgres.Scrub(ctx, damage.Request{
			Covers: damage.KnownFindings, Pace: damage.Urgent, Progress: scrubProgress(n), Known: known,
		})
	}

	passed, err := recheckTable(ctx, n, &before, findings)
	passed, err = slices.Concat(passed, r.Withdrawn), errors.Join(err, r.OwnErr)
	// A check that crashes PostgreSQL must not delay the repair again.
	if now := n.State(); !now.Current(before.Token()) {
		err = errRestarted
	} else {
		deferLookupFailures(n, &r)
		n.ApplyFindings(before.Token(), r.Found, passed)
	}

	n.LogFailure(ctx, "repeat the checks that have found damage", err)
	n.Update(func(s *state.State, now time.Time) { s.EndRecheck(&before, err, now) })
	n.Push.Send()
}

// recheckTable returns the findings about the table whose checks pass. The error is that of a check
// which has neither passed nor met the damage again.
func recheckTable(
	ctx context.Context, n *datanode.Node, s *state.State, findings damage.Verdict,
) (passed damage.Verdict, open error) {
	if len(findings.Of(damage.TableEnd, damage.TableLoad, damage.TableRows)) == 0 {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	note := func(check damage.Check, err error) {
		if err == nil {
			passed = append(passed, findings.Of(check)...)
		} else if !damage.IsSymptom(err) && damage.In(err).Scope == damage.None {
			open = err
		}
	}

	// In any case, because the extent isn't compared with the other node's while the keys are damaged.
	note(damage.TableEnd, readExtent(ctx, n, s))
	for _, check := range []damage.Check{damage.TableLoad, damage.TableRows} {
		// A serving primary's scrub reads the rows, without a second keyspace.
		leftToScrub := check == damage.TableRows && s.Primary.Session.Engine
		if len(findings.Of(check)) > 0 && !leftToScrub {
			note(check, n.Engine.RecheckTable(ctx, check, s.Postgres.Data.Verified.Keys))
		}
	}
	return passed, open
}
