package cutover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/peer"
	"kineshim/failover/report"
	"kineshim/failover/state"
	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgupgrade"
	pb "kineshim/proto"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// upgradeAttempts is how many times the new database is brought up to date again if something that
	// isn't replicated has changed at the last moment.
	upgradeAttempts = 3
	// finishTimeout limits how long clients wait while the last data are copied.
	finishTimeout = 10 * time.Second
	// adoptTimeout limits the wait until this node serves with the new database.
	adoptTimeout = time.Minute
	// abandonTimeout limits the removal of a copy.
	abandonTimeout = 30 * time.Second
	// reportEvery is the shortest time between two reports of the same step.
	reportEvery = 250 * time.Millisecond
)

// errPrimaryGoesOn: the old primary has kept its role.
var errPrimaryGoesOn = errors.New("the primary keeps its role")

var errNoCopies = status.Error(codes.Unimplemented, "this node can't copy its databases")

// Upgrade makes this standby take over with a database of another major version.
func Upgrade(n *datanode.Node, q *pb.UpgradePostgresRequest, stream pb.Control_UpgradePostgresServer) error {
	if n.Copies == nil {
		return errNoCopies
	}
	refuse := func(why string) error { return stream.Send(&pb.UpgradePostgresResponse{Reason: why}) }
	var why string
	n.Transact(func(v *datanode.View) {
		if why = upgradeRefused(v, q); why == "" {
			v.Requests.UpgradeTo, v.Requests.UpgradeStep = int(q.To), "begins"
		}
	})
	if why != "" {
		return refuse(why)
	}
	defer endUpgrade(n)
	successor, err := n.Copies.Open(int(q.To))
	if err != nil {
		return refuse(err.Error())
	}
	if q.AcceptBlockedUpdates {
		successor.AcceptBlockedUpdates()
	}

	m := &upgradeAttempt{Node: n, successor: successor, request: q, stream: stream}
	epoch, paused, err := m.run(stream.Context())
	var refused pgupgrade.Refusals
	switch {
	case errors.As(err, &refused):
		return stream.Send(&pb.UpgradePostgresResponse{Reason: refused.Error(), Obstacles: refused})
	case status.Code(err) == codes.Aborted: // it may still succeed
		return err
	case err != nil:
		return refuse(err.Error())
	}
	return stream.Send(&pb.UpgradePostgresResponse{Done: true, Epoch: epoch, PauseMs: paused.Milliseconds()})
}

// upgradeRefused returns why this node can't begin an upgrade; "" if it can.
func upgradeRefused(v *datanode.View, q *pb.UpgradePostgresRequest) string {
	in := &v.In
	switch {
	case in.Raft.Void != "":
		return "this node is out of the cluster: " + in.Raft.Void
	case !in.Record.Initialized():
		return "the cluster is not initialized yet"
	case in.Record.Primary == v.Self:
		return fmt.Sprintf("%s is the primary, and the standby is upgraded first: run this on %s", v.Self, v.Other)
	case !pgexec.Supported(int(q.To)):
		return fmt.Sprintf("kineshim supports PostgreSQL %s, not %d", pgexec.SupportedVersions(), q.To)
	case v.Requests.UpgradeTo != 0:
		return fmt.Sprintf("an upgrade to PostgreSQL %d is in progress", v.Requests.UpgradeTo)
	case !in.PeerServes():
		return fmt.Sprintf("the primary %s is not serving: see shimctl status", v.Other)
	}
	return ""
}

func endUpgrade(n *datanode.Node) {
	n.Update(func(s *state.State, _ time.Time) { s.Requests.UpgradeTo, s.Requests.UpgradeStep = 0, "" })
	n.Push.Send()
}

// upgradeAttempt is one attempt to take over with a new database.
type upgradeAttempt struct {
	*datanode.Node
	successor datanode.Copy
	request   *pb.UpgradePostgresRequest
	stream    pb.Control_UpgradePostgresServer
	reported  time.Time
}

func (m *upgradeAttempt) show(p postgres.Progress) {
	var fresh bool
	m.Update(func(s *state.State, _ time.Time) {
		fresh, s.Requests.UpgradeStep = s.Requests.UpgradeStep != p.Step, p.Step
	})
	if fresh {
		postgres.Progress{What: "upgrade", Step: p.Step, DoneBytes: p.DoneBytes, TotalBytes: p.TotalBytes}.Log(m.Log)
	}
	if fresh || time.Since(m.reported) >= reportEvery {
		m.reported = time.Now()
		_ = m.stream.Send(&pb.UpgradePostgresResponse{Progress: report.Progress(p)}) // a lost client cancels the context
	}
}

// run returns the new epoch, and how long clients had to wait.
func (m *upgradeAttempt) run(ctx context.Context) (epoch uint64, paused time.Duration, err error) {
	if err := m.ask(ctx); err != nil {
		return 0, 0, err
	}
	peer.Exchange(ctx, m.Node) // the primary admits the copy's sessions from now on
	if err := m.check(ctx); err != nil || m.request.Check {
		return 0, 0, err
	}
	if err := m.awaitRebuild(ctx); err != nil {
		return 0, 0, err
	}
	m.Log.Warn("copying the databases to another version of PostgreSQL",
		"major", m.request.To, "operator", m.request.Operator)
	defer func() {
		if err == nil || status.Code(err) == codes.Aborted {
			return // the cluster uses the copy, or may be using it
		}
		abandon, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonTimeout)
		defer cancel()
		if left := m.successor.Abandon(abandon); left != nil {
			m.Log.Warn("part of the copy remains and will be removed later", "error", left)
		}
		if err := m.Inspect(abandon); err != nil {
			m.Log.Warn("inspect the data directory", "error", err)
		}
	}()
	for attempt := 1; ; attempt++ {
		if err := m.successor.Fill(ctx, m.show); err != nil {
			return 0, 0, err
		}
		m.show(postgres.Progress{What: "upgrade", Step: "test-starting the new database"})
		if err := m.successor.Rehearse(ctx); err != nil {
			return 0, 0, err
		}
		m.show(postgres.Progress{What: "upgrade", Step: "comparing every row with the primary's"})
		if _, err := m.successor.Compare(ctx); err != nil && !again(err, attempt) {
			return 0, 0, err
		} else if err != nil {
			continue
		}
		m.show(postgres.Progress{What: "upgrade", Step: "taking over"})
		began := time.Now()
		if epoch, err = m.takeOver(ctx); err == nil {
			return epoch, time.Since(began), nil
		}
		if !again(err, attempt) {
			return 0, 0, err
		}
		m.Log.Info("bringing the copy up to date again", "why", err)
	}
}

// check looks for obstacles, and sends the notes to the operator.
func (m *upgradeAttempt) check(ctx context.Context) error {
	notes, err := m.successor.Check(ctx)
	if len(notes) == 0 {
		return err
	}

	step := report.Progress(postgres.Progress{What: "upgrade", Step: "checking the databases"})
	return errors.Join(err, m.stream.Send(&pb.UpgradePostgresResponse{Progress: step, Notes: notes}))
}

// awaitRebuild waits for a clone or a rewind that is in progress, because the record must never name a
// node that is replacing its data. No other begins during the upgrade.
func (m *upgradeAttempt) awaitRebuild(ctx context.Context) error {
	idle := func() bool {
		s := m.State()
		return !s.Rebuilds()
	}
	if idle() {
		return nil
	}
	m.show(postgres.Progress{What: "upgrade", Step: "waiting for this standby's clone or rewind"})
	if !datanode.Await(ctx, idle) {
		return ctx.Err()
	}
	return nil
}

// again reports whether another attempt may succeed after this error.
func again(err error, attempt int) bool {
	return attempt < upgradeAttempts && (errors.Is(err, pgupgrade.ErrChanged) || errors.Is(err, pgupgrade.ErrLost))
}

func (m *upgradeAttempt) question() *pb.MigrateRequest {
	rec, _ := m.Store.Record()
	return &pb.MigrateRequest{Epoch: rec.Epoch, ServerId: m.ServerID, Major: m.request.To, Operator: m.request.Operator,
		Solo: m.request.Solo}
}

// ask checks whether the primary would hand its role over.
func (m *upgradeAttempt) ask(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, datanode.PeerTimeout)
	defer cancel()
	stream, err := m.Peer.Migrate(ctx)
	if err != nil {
		return err
	}
	q := m.question()
	q.Check = true
	r, err := exchanged(stream, q)
	if err == nil && r.Reason != "" {
		err = errors.New(r.Reason)
	}
	return err
}

func exchanged(stream pb.Peer_MigrateClient, q *pb.MigrateRequest) (*pb.MigrateResponse, error) {
	_ = stream.Send(q) // Recv returns the error
	return stream.Recv()
}

// takeOver stops the primary, completes the new database, and returns when this node serves with
// it.
func (m *upgradeAttempt) takeOver(ctx context.Context) (epoch uint64, err error) {
	stopping, cancel := context.WithCancel(ctx)
	defer cancel() // lets the primary continue, unless it has handed its role over
	stream, err := m.Peer.Migrate(stopping)
	if err != nil {
		return 0, err
	}
	q := m.question()
	r, err := exchanged(stream, q)
	if err != nil {
		return 0, fmt.Errorf("%w: %s", errPrimaryGoesOn, status.Convert(err).Message())
	}
	if !r.Stopped {
		return 0, fmt.Errorf("%w: %s", errPrimaryGoesOn, r.Reason)
	}
	finish, done := context.WithTimeout(ctx, finishTimeout)
	defer done()
	fresh, err := m.successor.Finish(finish)
	if err != nil {
		return 0, err
	}
	// So that this node knows the new database before the record names it.
	if err := m.Inspect(ctx); err != nil {
		return 0, err
	}
	m.Update(func(s *state.State, _ time.Time) { s.Failovers.Proposed(q.Epoch+1, state.CauseSwitchover, "") })
	// From here on the cluster may have moved, whatever the response is.
	r, err = exchanged(stream, &pb.MigrateRequest{SystemId: fresh.SystemID})
	if err == nil && !r.Done {
		return 0, fmt.Errorf("%w: %s", errPrimaryGoesOn, r.Reason)
	}
	return m.awaitTakeOver(context.WithoutCancel(ctx), q.Epoch, fresh.SystemID, err == nil)
}

// awaitTakeOver returns when this node answers with the new database, or when it is certain that it
// won't. recorded: the record names this node, even if its own copy of the record doesn't yet.
func (m *upgradeAttempt) awaitTakeOver(
	ctx context.Context, before, systemID uint64, recorded bool,
) (epoch uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, adoptTimeout)
	defer cancel()
	var rec *record.Record
	decided := datanode.Await(ctx, func() bool {
		rec, _ = m.Store.Record()
		if rec.SystemID == systemID {
			return m.Gate.IsOpen()
		}
		return !recorded && (rec.Epoch != before || peer.Serves(ctx, m.Node, before))
	})
	switch {
	case !decided:
		return 0, datanode.InDoubt("%s may have taken over, but isn't serving yet: see shimctl status and its log", m.Self)
	case rec.SystemID != systemID:
		return 0, errPrimaryGoesOn
	}
	return rec.Epoch, nil
}
