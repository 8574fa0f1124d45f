// Package cutover moves a cluster to another major version of PostgreSQL: the standby copies the
// databases (package pgupgrade), and takes over with the copy. The order keeps every acknowledged
// write:
//
//  1. The primary's gate closes, its engine stops and applications' sessions are terminated:
//     nothing is written anymore.
//  2. The standby's new database gets the rest, and is complete.
//  3. The record names the standby and its new database.
//
// Before step 3 the upgrade can be aborted, and the primary continues. Whether step 3 has happened
// may be unknown for a while. Until it is known, the primary doesn't serve.
package cutover

import (
	"context"
	"fmt"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/state"
	"kineshim/internal/record"
	pb "kineshim/proto"
)

const (
	// migrateTimeout limits how long clients get no response if the upgrade fails.
	migrateTimeout = 15 * time.Second
	// migrateLevel is the first level of the record that allows an upgrade.
	migrateLevel = 2
	// settleRetry is the pause between attempts to learn the outcome of step 3.
	settleRetry = 50 * time.Millisecond
)

// Yield hands this primary's role to the standby and its new database.
func Yield(n *datanode.Node, stream pb.Peer_MigrateServer) error {
	if n.Copies == nil {
		return errNoCopies
	}
	q, err := stream.Recv()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(stream.Context(), migrateTimeout)
	defer cancel()
	if err := n.Copies.CanRun(ctx, int(q.Major)); err != nil && !q.Solo {
		return stream.Send(&pb.MigrateResponse{Reason: fmt.Sprintf("%s would become the standby, but can't run that "+
			"version: %v. To continue without a standby for now, add --solo", n.Self, err)})
	}
	var why string
	n.Transact(func(v *datanode.View) {
		if why = migrationRefused(v, q); why == "" && !q.Check {
			v.Requests.Migrating, v.Requests.WritesStopped = true, false
		}
	})
	if why != "" || q.Check {
		return stream.Send(&pb.MigrateResponse{Reason: why})
	}
	n.Decide.Send()
	n.Log.Warn("this primary stops serving so that the other node can take over with a new database",
		"major", q.Major, "operator", q.Operator)
	why, known := migrate(ctx, n, q, stream)
	if !known {
		n.Go(func() { settle(n, q.Epoch) })
		return datanode.InDoubt("%s may have taken over: %s. See shimctl status", n.Other, why)
	}
	endMigration(n)
	if why != "" {
		n.Log.Warn("the other node has not taken over; staying primary", "why", why)
	}
	return stream.Send(&pb.MigrateResponse{Done: why == "", Reason: why})
}

// migrationRefused returns why the upgrade isn't possible at the moment; "" if it is.
func migrationRefused(v *datanode.View, q *pb.MigrateRequest) string {
	m, _ := v.Record.Member(v.Other)
	switch r := &v.Requests; {
	case v.Record.Level() < migrateLevel:
		return "finish the upgrade of kineshim first: see shimctl upgrade-check"
	case v.Record.Primary != v.Self || v.Record.Epoch != q.Epoch || m.ServerID != q.ServerId || m.Lost:
		return v.Self + " is not the primary of that epoch, or the standby is not the member that it knows"
	case v.Role() != decide.Primary || !v.Admits:
		return v.Self + " is not serving clients at the moment: see shimctl status"
	case !v.In.Raft.Leads() || v.Raft.LeaseLeft == 0:
		return v.Self + " has no majority, which must record the change"
	case r.SwitchTo != "" || r.Replace != "" || r.Leaving || r.Migrating:
		return "a switchover or another change is in progress on " + v.Self
	}
	return ""
}

// endMigration lets this node serve again if it is still the primary.
func endMigration(n *datanode.Node) {
	n.Update(func(s *state.State, _ time.Time) { s.Requests.Migrating, s.Requests.WritesStopped = false, false })
	n.Decide.Send()
}

// migrate returns why the other node has not taken over; "": it has. known is false if that isn't
// known yet.
func migrate(
	ctx context.Context, n *datanode.Node, q *pb.MigrateRequest, stream pb.Peer_MigrateServer,
) (why string, known bool) {
	if !datanode.Await(ctx, func() bool { return n.State().Requests.WritesStopped }) {
		return "writes could not be stopped in time", true
	}
	if err := stream.Send(&pb.MigrateResponse{Stopped: true}); err != nil {
		return err.Error(), true
	}
	systemID := awaitNewDatabase(ctx, stream)
	if systemID == 0 {
		return "the new database was not completed in time", true
	}
	var quiet bool
	n.Update(func(s *state.State, _ time.Time) {
		// The other node may serve soon, so requests from before the gate closed get no response either.
		if quiet = s.Requests.WritesStopped && s.Role() == decide.Primary && s.Primary.Epoch == q.Epoch; quiet {
			n.Gate.End("the other node may have taken over with a new database")
			s.Primary.Session = state.Session{}
		}
	})
	if !quiet {
		return "PostgreSQL has exited here in the meantime", true
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), datanode.ProposeTimeout)
	defer cancel()
	outcome, err := n.Store.Propose(ctx, record.Command{
		Kind: record.Migrate, Epoch: q.Epoch, By: n.Self, Node: n.Other, ServerID: q.ServerId, SystemID: systemID,
		Why: fmt.Sprintf("to PostgreSQL %d, by %s", q.Major, q.Operator), AtUnixMilli: n.Now().UnixMilli(),
	})
	if outcome != datanode.Done {
		return err.Error(), outcome != datanode.Unknown
	}
	n.Push.Send()
	return "", true
}

// awaitNewDatabase returns the system identifier that the standby sends once its database is
// complete; 0 if it doesn't.
func awaitNewDatabase(ctx context.Context, stream pb.Peer_MigrateServer) uint64 {
	complete := make(chan uint64, 1)
	go func() { // exits with the stream, which is closed when Yield returns
		m, _ := stream.Recv() // nil after an error
		complete <- m.GetSystemId()
	}()
	select {
	case systemID := <-complete:
		return systemID
	case <-ctx.Done():
		return 0
	}
}

// settle waits until the outcome of the proposal is known: the epoch has changed, or this leader
// knows that the command will never be committed.
func settle(n *datanode.Node, epoch uint64) {
	t := time.NewTicker(settleRetry)
	defer t.Stop()
	for {
		err := datanode.WithTimeout(context.Background(), datanode.ProposeTimeout, n.Store.Settle)
		if now, _ := n.Store.Record(); err == nil || now.Epoch != epoch {
			endMigration(n)
			return
		}
		select {
		case <-t.C:
		case <-n.Stopped():
			return
		}
	}
}
