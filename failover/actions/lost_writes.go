package actions

import (
	"context"
	"fmt"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/lostwrites"
	"kineshim/failover/state"
	"kineshim/postgres"
	pb "kineshim/proto"
)

// saveLostWrites saves the committed changes that this standby has and the primary lacks, before a
// rewind or a clone destroys them. decide/restart.go explains how there can be any.
//
// It must use no earlier result or position. Otherwise: node2 passes the check and rejoins, or its
// observations hang. It receives more writes, the solo primary restarts without them, and node2 is
// rewound.
func saveLostWrites(ctx context.Context, n *datanode.Node) error {
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()

	in := &n.View().In
	if in.MustStartToListWrites() { // PostgreSQL has exited since the decision
		return state.ErrNotNow
	}
	if !in.MayHoldLostWrites() {
		return nil
	}

	showProgress(n)(postgres.Progress{Step: "checking for lost writes"})
	id, list, err := findLostWrites(ctx, n, in)
	if err != nil {
		return err
	}
	if err := n.LostWrites.Save(id, doubtOfLoss(in), list); err != nil {
		return err
	}

	var previousID string
	n.Update(func(s *state.State, _ time.Time) { previousID, s.Rebuild.TailID = s.Rebuild.TailID, id })
	set := n.LostWrites.Set(id)
	if set == nil {
		return nil
	}

	n.Engine.DropReplica()
	if id != previousID {
		n.Log.Error("this node has committed writes that the primary lacks; run shimctl lost-writes list here",
			"id", id, "changes", set.Changes, "incomplete", set.Incomplete, "doubt", set.Doubt)
	}
	return nil
}

// doubtOfLoss returns what extra commits on this node prove. It affects only what is reported.
func doubtOfLoss(in *decide.Input) string {
	switch {
	case in.Local.StartFailed, in.HasAbandonedDatabase():
		return pb.DoubtUnknown
	case in.Raft.WasSplit:
		return pb.DoubtNone
	case in.HoldsCommitsInFlight():
		return pb.DoubtInFlight
	case in.WasPrimaryOfItsTimeline():
		return pb.DoubtUnknown
	}
	return pb.DoubtNone
}

// findLostWrites returns the name of this node's set of lost writes, and what lists them.
func findLostWrites(
	ctx context.Context, n *datanode.Node, in *decide.Input,
) (id string, list lostwrites.Lister, err error) {
	if in.HasAbandonedDatabase() {
		id = fmt.Sprintf("database-%d", in.Local.SystemID)
		return id, unlisted("the cluster has returned to its database from before the upgrade of PostgreSQL"), nil
	}
	if pg := n.State().Postgres; pg.FailedStarts > 0 {
		id = fmt.Sprintf("%d-%X-unread", pg.Data.Timeline, uint64(pg.Data.MinRecovery))
		return id, unlisted("PostgreSQL doesn't start here, so it is unknown whether there are any changes"), nil
	}

	search := postgres.TailSearch{OwnTimelines: in.MayHaveOwnTimelines()}
	if in.IsOverruledPrimary() {
		search = postgres.TailSearch{OwnTimelines: true, LatestFork: in.SuccessorsFork()}
	}
	tail, err := n.Postgres.FindTail(ctx, search)
	id = fmt.Sprintf("%d-%X", tail.Timeline, uint64(tail.Fork))
	return id, func(add func(*pb.LostChange) error) (string, error) { return listTail(ctx, n, tail, add) }, err
}

// unlisted returns a Lister that only says why the changes can't be listed.
func unlisted(why string) lostwrites.Lister {
	return func(func(*pb.LostChange) error) (string, error) { return why, nil }
}

// listTail is a lostwrites.Lister. Data that can't be read must not prevent the rejoin, so a
// failure makes the list incomplete, and the whole data directory is kept instead.
func listTail(
	ctx context.Context, n *datanode.Node, tail postgres.Tail, add func(*pb.LostChange) error,
) (string, error) {
	commits, err := n.Postgres.ReadTailCommits(ctx, tail)
	if err == nil && len(commits.XIDs) > 0 {
		err = n.Engine.ChangesOf(ctx, commits.XIDs, add)
	}
	switch {
	case ctx.Err() != nil:
		return "", ctx.Err()
	case err != nil:
		return "the changes could not be read: " + err.Error(), nil
	case commits.Applications:
		return "applications' databases may have changes too", nil
	}
	return "", nil
}
