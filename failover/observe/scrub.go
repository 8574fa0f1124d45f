package observe

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/internal/timers"
	"kineshim/postgres"
)

const (
	// symptomsEvery is how often PostgreSQL is asked whether reads have failed.
	symptomsEvery, symptomsTimeout = 5 * time.Second, 2 * time.Second
	// scrubPoll is how soon a scrub starts once it is due.
	scrubPoll = time.Second
)

// checkSymptoms notices failed reads of any session, such as an application's or autovacuum's.
func checkSymptoms(ctx context.Context, n *datanode.Node) {
	if !n.State().Run.Up {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, symptomsTimeout)
	defer cancel()
	count, err := n.Postgres.Symptoms(ctx)
	if err != nil {
		n.Log.Debug("check for failed reads", "error", err)
		return
	}

	var before int64
	n.Update(func(s *state.State, _ time.Time) { before, s.Scrubs.Symptoms = s.Scrubs.Symptoms, count })
	if count != before && count != 0 {
		n.Suspect(errors.New("PostgreSQL could not read its data: see postgres.log"))
	}
}

// runScrubs runs rechecks, index rebuilds and scrubs, one at a time, whenever one is due.
func runScrubs(ctx context.Context, n *datanode.Node) {
	t := time.NewTimer(scrubPoll)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		case <-n.Scrub:
		}
		repairCatalogs(ctx, n)
		recheck(ctx, n)
		reindex(ctx, n)
		var q damage.Request
		var due bool
		n.Update(func(s *state.State, now time.Time) { q, due = s.BeginScrub(now) })
		if due {
			scrub(ctx, n, q)
			n.Scrub.Send()
		}
		t.Reset(timers.Align(scrubPoll))
	}
}

var errRestarted = errors.New("PostgreSQL was restarted or promoted during the scrub")

// scrub reads this node's data, and records the result.
func scrub(ctx context.Context, n *datanode.Node, q damage.Request) {
	ctx, cancel := cancelWhen(ctx, n, func(s *state.State) bool { return s.ScrubMustStop(q.Pace, n.Now()) })
	defer cancel()

	before, began := n.State(), n.Now()
	reading := q
	reading.Pace = before.ReadingPace(q.Pace)
	r, hasDigests := readData(ctx, n, reading, before.Postgres.Data.Damage)

	gaveWay := ctx.Err() != nil
	if after := n.State(); !after.Current(before.Token()) {
		// A restart counts as a failure, because the scrub may have caused it. A promotion doesn't.
		r = damage.Report{OwnErr: errRestarted}
		promoted := after.Primary.Promoting || after.Primary.Epoch != 0
		gaveWay = before.Primary.Epoch == 0 && promoted
	}

	awaitsCatalogs := deferLookupFailures(n, &r)
	n.ApplyFindings(before.Token(), r.Found, r.Withdrawn)
	if gaveWay || awaitsCatalogs {
		n.Update(func(s *state.State, now time.Time) { s.Scrubs.GaveWay(now) })
		return
	}

	r.OthersErr = cmp.Or(before.DuplicateKeys(), r.OthersErr)
	n.LogFailure(ctx, "the scrub could not finish", errors.Join(r.OwnErr, r.OthersErr))
	ownDataPassed := r.OwnErr == nil && r.Found.Scope() <= damage.Applications
	if q.Covers == damage.Everything && ownDataPassed {
		noteOwnDataPassed(ctx, n, r, hasDigests, began)
	}

	if damage.IsRefusal(r.OwnErr) { // the table's check shows whether a takeover would be refused too
		n.Apply(before.Token(), func(s *state.State, _ time.Time) { s.Run.Table.Checked = false })
	}

	n.Update(func(s *state.State, now time.Time) { s.EndScrub(q, r, began, now) })
	n.Push.Send()
}

// noteOwnDataPassed records a scrub of everything that has verified at least our own databases.
func noteOwnDataPassed(ctx context.Context, n *datanode.Node, r damage.Report, hasDigests bool, began time.Time) {
	s := n.State()
	data := &s.Postgres.Data
	if data.Repair.Clones > 0 && readAllItCan(r) && data.Damage.Scope() <= state.DamageOf(s.Peer.Last) {
		n.ChangeRepair(func(r *postgres.Repair) { r.Clones = 0 })
	}

	intact := r.OthersErr == nil && len(data.Damage) == 0
	verified := postgres.Verified{At: data.Verified.At, Keys: hasDigests}
	if intact {
		verified.At = n.Now().UTC()
		n.Log.Info("the data is intact", "keysVerified", hasDigests, "took", n.Now().Sub(began).Round(time.Millisecond))
	}

	n.LogFailure(ctx, "record the scrub", n.Postgres.MarkVerified(verified))
	n.Update(func(s *state.State, _ time.Time) { s.Postgres.Data.Verified = verified })
	if intact && !s.PreviousMayBeOnlyCopy() {
		n.LogFailure(ctx, "remove the replaced data", n.Postgres.DiscardPrevious())
	}
}

// readAllItCan reports whether another attempt would verify no more.
func readAllItCan(r damage.Report) bool {
	_, needsOperator := errors.AsType[damage.Unverifiable](r.OthersErr)
	return r.OwnErr == nil && (r.OthersErr == nil || needsOperator)
}

// readData scrubs our own files, the table, and then the other databases. The files come first, because
// a query on a primary spreads the damage that it meets.
func readData(
	ctx context.Context, n *datanode.Node, q damage.Request, known damage.Verdict,
) (r damage.Report, hasDigests bool) {
	progress := scrubProgress(n)
	files := func(part damage.Coverage) damage.Report {
		return n.Postgres.Scrub(ctx, damage.Request{Covers: part, Pace: q.Pace, Progress: progress, Known: q.Known})
	}
	progress("reading files", 0, 0)
	r = files(damage.OwnDatabases)
	if standing := q.Known.Without(r.Withdrawn...).With(r.Found...); standing.Scope() > damage.Applications {
		r.Found = standing
		return r, false
	}
	progress("reading keys and values", 0, 0)
	hasDigests, err := n.Engine.ScrubTable(ctx, q.Pace, progress)
	if f := damage.In(err); f.Scope != damage.None && !n.DeferFinding(err) {
		return r.And(damage.Report{Found: damage.Verdict{f}}), false
	}
	r.OwnErr = errors.Join(r.OwnErr, err)
	if err == nil {
		r.Withdrawn = slices.Concat(r.Withdrawn, known.Of(damage.TableRows, damage.Memory))
	}
	if q.Covers == damage.OwnDatabases {
		return r, hasDigests
	}
	r = r.And(files(damage.OtherDatabases))
	if readAllItCan(r) {
		r.Withdrawn = slices.Concat(r.Withdrawn, known.Of(damage.Remedied))
	}
	return r, hasDigests
}

func scrubProgress(n *datanode.Node) damage.Progress {
	return damage.Progress(postgres.NewReporter("verify", func(p postgres.Progress) {
		n.Update(func(s *state.State, _ time.Time) { s.Scrubs.Progress = p })
	}))
}

// cancelWhen returns a context that is canceled soon after the state says so.
func cancelWhen(
	ctx context.Context, n *datanode.Node, mustStop func(*state.State) bool,
) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	n.Go(func() {
		for timers.Sleep(ctx, observeEvery) {
			if s := n.State(); mustStop(&s) {
				cancel()
			}
		}
	})
	return ctx, cancel
}
