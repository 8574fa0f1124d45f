package observe

import (
	"context"
	"errors"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/postgres"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/internal/timers"
)

const (
	// symptomsEvery is how often PostgreSQL is asked whether reads have failed.
	symptomsEvery, symptomsTimeout = 5 * time.Second, 2 * time.Second
	// scrubPoll is how soon a scrub starts once it is due.
	scrubPoll = time.Second
)

// checkSymptoms notices failed reads of any session, such as an application's or autovacuum's.
func checkSymptoms(ctx context.Context, n *datanode.Node) {
	if n.Disk != nil && n.Disk.State().Low {
		n.LogFailure(ctx, "remove the replaced data", n.Postgres.DiscardPrevious())
	}
	if !n.State().Postgres.Up {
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

// runScrubs runs one scrub at a time, whenever one is due.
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
		var pace damage.Pace
		var due bool
		if n.Update(func(s *state.State, now time.Time) { pace, due = s.BeginScrub(now) }); due {
			scrub(ctx, n, pace)
			n.Scrub.Send()
		}
		t.Reset(timers.Align(scrubPoll))
	}
}

// scrub reads all of this node's data, and records the result.
func scrub(ctx context.Context, n *datanode.Node, pace damage.Pace) {
	before, began := n.State(), n.Now()
	verifiable, err := readEverything(ctx, n, pace)
	if now := n.State().Postgres; !now.Up || !now.UpSince.Equal(before.Postgres.UpSince) {
		err = errors.New("PostgreSQL was restarted during the scrub")
	}
	switch {
	case err == nil:
		n.Log.Info("the data is intact", "keysVerified", verifiable, "took", n.Now().Sub(began).Round(time.Millisecond))
		if n.State().Postgres.Data.Damage == before.Postgres.Data.Damage { // nothing was found meanwhile
			n.ClearDamage()
			markVerified(ctx, n, postgres.Verified{At: n.Now().UTC(), Keys: verifiable})
		}
	case damage.In(err).Scope != damage.None:
		n.NoteDamage(err)
	default:
		n.LogFailure(ctx, "the scrub could not finish", err)
	}
	n.Update(func(s *state.State, now time.Time) {
		s.Scrubs.End(pace, err, began, now)
		if damage.IsRefusal(err) { // the check shows whether a takeover would be refused too
			s.Postgres.Table.Checked = false
		}
	})
	n.Push.Send()
}

func markVerified(ctx context.Context, n *datanode.Node, v postgres.Verified) {
	n.LogFailure(ctx, "record the scrub", n.Postgres.MarkVerified(v))
	n.Update(func(s *state.State, _ time.Time) { s.Postgres.Data.Verified = v })
	n.LogFailure(ctx, "remove the replaced data", n.Postgres.DiscardPrevious())
}

// readEverything scrubs the table, and then PostgreSQL's files. A gentle scrub gives way to an urgent one.
func readEverything(ctx context.Context, n *datanode.Node, pace damage.Pace) (verifiable bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	report := postgres.NewReporter("verify", func(p postgres.Progress) {
		n.Update(func(s *state.State, now time.Time) {
			s.Scrubs.Progress = p
			if s.CannotScrub() != "" || pace != damage.Urgent && s.Scrubs.Urgent && !now.Before(s.Scrubs.Due) {
				cancel()
			}
		})
	})
	report("reading keys and values", 0, 0)
	verifiable, err = n.Engine.ScrubTable(ctx, pace, damage.Progress(report))
	if damage.In(err).Scope != damage.None {
		return false, err
	}
	// Damaged files may be why the table couldn't be read.
	files := n.Postgres.Scrub(ctx, damage.Request{Pace: pace, Progress: damage.Progress(report)})
	if len(files.Found) > 0 {
		return verifiable, files.Found.Worst()
	}
	return verifiable, errors.Join(files.OwnErr, files.OthersErr, err)
}
