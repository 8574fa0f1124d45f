package cutover

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/decide"
	"kineshim/failover/gate"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	pb "kineshim/proto"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// fakeStandby is the standby's side of an upgrade: it completes a database, or doesn't.
type fakeStandby struct {
	grpc.ServerStream
	// completes is the new database; 0: the standby is lost before it has one.
	completes uint64
	stopped   bool
}

func (s *fakeStandby) Send(m *pb.MigrateResponse) error {
	s.stopped = s.stopped || m.Stopped
	return nil
}

func (s *fakeStandby) Recv() (*pb.MigrateRequest, error) {
	if s.completes == 0 {
		return nil, io.EOF
	}
	return &pb.MigrateRequest{SystemId: s.completes}, nil
}

var moving = &pb.MigrateRequest{Epoch: 1, ServerId: "b-1", Major: 17, Operator: "anna"}

// migratable is a, serving, with a record that allows the upgrade.
func migratable() nodetest.Node {
	f := nodetest.New("a", recordtest.After(record.Command{Kind: record.Raise, By: "a", Level: 2})).Serving(1)
	f.S.Requests.Migrating, f.S.Requests.WritesStopped = true, true
	return f
}

func TestMigrate_RecordsNewDatabase(t *testing.T) {
	f := migratable()
	f.Store.SetLease(time.Second)
	f.Gate.Begin(gate.Token{Epoch: 1, Generation: 1}, &nodetest.Sentinel{})
	var proposed record.Command
	f.Store.OnPropose = func(_ context.Context, c record.Command) (datanode.Outcome, error) {
		if err := f.Gate.Check(gate.Token{Epoch: 1, Generation: 1}); !errors.Is(err, gate.ErrTokenDead) {
			t.Errorf("a request from before the gate closed may still be answered: %v", err)
		}
		proposed = c
		return datanode.Done, nil
	}
	s := &fakeStandby{completes: 9}
	if why, known := migrate(t.Context(), f.Node, moving, s); why != "" || !known || !s.stopped {
		t.Errorf("%q, %v, stopped %v", why, known, s.stopped)
	}
	if proposed.Kind != record.Migrate || proposed.SystemID != 9 || proposed.Node != "b" || proposed.ServerID != "b-1" ||
		proposed.Epoch != 1 ||
		!strings.Contains(proposed.Why, "PostgreSQL 17, by anna") {
		t.Errorf("%+v", proposed)
	}
}

func TestMigrate_AbortsWithoutProposal(t *testing.T) {
	for name, c := range map[string]struct {
		set func(nodetest.Node)
		s   *fakeStandby
		why string
	}{
		"the standby is lost": {nil, &fakeStandby{}, "not completed"},
		"PostgreSQL has died since": {func(f nodetest.Node) { f.S.Run.Up = false }, &fakeStandby{completes: 9},
			"PostgreSQL has exited"},
		"sessions can't be terminated": {func(f nodetest.Node) { f.S.Requests.WritesStopped = false },
			&fakeStandby{completes: 9}, "could not be stopped"},
		"PostgreSQL has restarted": {func(f nodetest.Node) { f.S.Primary.Epoch = 0; f.S.Run.Up = false },
			&fakeStandby{completes: 9}, "PostgreSQL has exited"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := migratable()
				f.Store.OnPropose = func(context.Context, record.Command) (datanode.Outcome, error) {
					t.Error("it was proposed")
					return datanode.Done, nil
				}
				if c.set != nil {
					c.set(f)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if why, known := migrate(ctx, f.Node, moving, c.s); !known || !strings.Contains(why, c.why) {
					t.Errorf("%q, %v", why, known)
				}
			})
		})
	}
}

// The other node may have taken over, so this one must not serve until it knows, even in solo.
func TestMigrate_GateStaysClosedUntilOutcomeIsKnown(t *testing.T) {
	for name, moved := range map[string]bool{"it is committed later": true, "it never is": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := migratable()
				f.Store.OnPropose = func(context.Context, record.Command) (datanode.Outcome, error) {
					return datanode.Unknown, errors.New("no majority")
				}
				if why, known := migrate(t.Context(), f.Node, moving, &fakeStandby{completes: 9}); known {
					t.Fatalf("known: %q", why)
				}
				var reachable atomic.Bool
				f.Store.OnSettle = func(context.Context) error {
					if !reachable.Load() {
						return errors.New("no majority")
					}
					return nil
				}
				settled := make(chan struct{})
				go func() { settle(f.Node, 1); close(settled) }()
				time.Sleep(time.Hour)
				if in := f.View().In; !in.Request.Migrating { // this closes the gate
					t.Error("after an hour without a majority, the gate may open")
				}
				if moved {
					f.Store.Set(recordtest.After(record.Command{Kind: record.Raise, By: "a", Level: 2},
						record.Command{Kind: record.Migrate, By: "a", Node: "b", ServerID: "b-1", SystemID: 9}))
				} else {
					reachable.Store(true)
				}
				<-settled
				if in := f.View().In; (decide.Decide(&in).Closed == "b is the primary") != moved || f.S.Requests.Migrating {
					t.Errorf("settled: migrating %v, closed because %q", f.S.Requests.Migrating, decide.Decide(&in).Closed)
				}
			})
		})
	}
}

func TestYield_Refusals(t *testing.T) {
	for name, c := range map[string]struct {
		set func(nodetest.Node)
		q   *pb.MigrateRequest
		why string
	}{
		"at level 1":               {func(f nodetest.Node) { f.Store.Set(recordtest.Solo()) }, moving, "upgrade-check"},
		"in an earlier epoch":      {nil, &pb.MigrateRequest{Epoch: 0, ServerId: "b-1"}, "not the primary"},
		"for a replaced node":      {nil, &pb.MigrateRequest{Epoch: 1, ServerId: "b-0"}, "not the primary"},
		"while the gate is closed": {nil, moving, "is not serving"},
	} {
		t.Run(name, func(t *testing.T) {
			f := migratable()
			f.S.Requests.Migrating = false
			if c.set != nil {
				c.set(f)
			}
			f.Copies = installed{}
			s := &requester{request: c.q}
			if err := Yield(f.Node, s); err != nil {
				t.Fatal(err)
			}
			if why := s.response.GetReason(); !strings.Contains(why, c.why) || f.S.Requests.Migrating {
				t.Errorf("%q, migrating %v", why, f.S.Requests.Migrating)
			}
		})
	}
}

func TestYield_WithoutCopies(t *testing.T) {
	if err := Yield(migratable().Node, &requester{request: moving}); status.Code(err) != codes.Unimplemented {
		t.Error(err)
	}
}

// installed can run every major version.
type installed struct{ datanode.Copies }

func (installed) CanRun(context.Context, int) error { return nil }

// requester sends one request and keeps the response.
type requester struct {
	grpc.ServerStream
	request  *pb.MigrateRequest
	response *pb.MigrateResponse
}

func (s *requester) Context() context.Context          { return context.Background() }
func (s *requester) Recv() (*pb.MigrateRequest, error) { return s.request, nil }

func (s *requester) Send(m *pb.MigrateResponse) error {
	s.response = m
	return nil
}
