package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"kineshim/enroll/passwords"
	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/testkit/testenv"

	"github.com/jackc/pgx/v5"
)

// pauseAtMost limits how long clients wait while a new database takes over. An idle machine needs
// less than two seconds.
const pauseAtMost = 8 * time.Second

// targetMajor is the PostgreSQL version to upgrade to: KINESHIM_UPGRADE_TO, or the cluster's own,
// which takes the same steps.
func targetMajor(t *testing.T, r *rig) uint32 {
	t.Helper()
	if to, err := strconv.Atoi(os.Getenv("KINESHIM_UPGRADE_TO")); err == nil {
		return uint32(to)
	}
	s, err := r.Status(t.Context(), r.primary(t))
	must(t, err)
	return cluster.Self(s).GetPostgresMajor()
}

// upgrade asks the node to upgrade PostgreSQL, logs each new step, and returns the last response.
func (r *rig) upgrade(ctx context.Context, node string, to uint32,
	step func(string)) (*proto.UpgradePostgresResponse, error) {
	c, err := r.Control(node)
	if err != nil {
		return nil, err
	}
	stream, err := c.UpgradePostgres(ctx, &proto.UpgradePostgresRequest{To: to, Operator: "test"})
	if err != nil {
		return nil, err
	}
	last := ""
	for {
		m, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return nil, errors.New("the stream ended without a result")
		case err != nil:
			return nil, err
		case m.GetProgress() == nil:
			return m, nil
		case m.GetProgress().GetStep() != last:
			last = m.GetProgress().GetStep()
			step(last)
		}
	}
}

func TestPostgresUpgrade_CostsOnlyAPause(t *testing.T) {
	scenario(t, func(t *testing.T, r *rig, l *load) {
		p, to := r.primary(t), targetMajor(t, r)
		standby := cluster.Other(p)
		began := time.Now()
		a, err := r.upgrade(t.Context(), standby, to, func(step string) {
			t.Logf("%s: %s", time.Since(began).Round(10*time.Millisecond), step)
		})
		must(t, err)
		if !a.GetDone() {
			t.Fatal(a.GetReason())
		}
		l.waitPrimaryIs(t, standby)
		l.expectStall(t, "upgrade", began, pauseAtMost)
		r.verify(t)
	})
}

// Whatever is killed at any moment, either the old primary continues or the new database has taken
// over, and nothing is lost.
func TestInterruptedPostgresUpgrade_LosesNothing(t *testing.T) {
	primary := func(p string) string { return p }
	for _, c := range []struct {
		name string
		// at is the step in which the node's processes are killed, after the given time.
		at    string
		after time.Duration
		whom  func(primary string) string
		long  bool
	}{
		{name: "standby while it copies", at: "copying", whom: cluster.Other},
		{name: "standby while it takes over", at: "taking over", after: 1200 * time.Millisecond, whom: cluster.Other},
		{name: "primary while it hands over", at: "taking over", after: 300 * time.Millisecond, whom: primary},
		{name: "primary while it is copied", at: "copying", whom: primary, long: true},
		{name: "standby at the beginning of taking over", at: "taking over", after: 100 * time.Millisecond,
			whom: cluster.Other, long: true},
		{name: "standby late", at: "taking over", after: 2 * time.Second, whom: cluster.Other, long: true},
		{name: "primary late", at: "taking over", after: time.Second, whom: primary, long: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.long {
				testenv.Long(t, "cluster-test")
			}
			scenario(t, func(t *testing.T, r *rig, l *load) {
				p, to := r.primary(t), targetMajor(t, r)
				victim, standby := c.whom(p), cluster.Other(p)
				struck := make(chan error, 1)
				strike := sync.OnceFunc(func() { time.AfterFunc(c.after, func() { struck <- r.KillNode(victim) }) })
				a, err := r.upgrade(t.Context(), standby, to, func(step string) {
					if strings.HasPrefix(step, c.at) {
						strike()
					}
				})
				t.Logf("the upgrade ended with %v, %v", a, err)
				must(t, <-struck)
				l.run(time.Second)
				r.start(t, victim)
				l.waitWrite(t, "", failoverWithin)
				r.verify(t) // a clone keeps the data that it has replaced until a scrub passes
				r.nothingLeft(t)
			})
		})
	}
}

// The new primary is permanently lost before the other node has a copy. That one still has the
// previous database, and an operator may have it serve.
func TestFormerDatabase_ServesIfNewOneIsLost(t *testing.T) {
	r := armed(t)
	p, to := r.primary(t), targetMajor(t, r)
	standby := cluster.Other(p)
	r.create(t, p, "/former/before")
	moved := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), armWithin)
		defer cancel()
		err := r.WaitStatus(ctx, standby, standby+" is the primary", func(s *proto.StatusResponse) string {
			if s.GetPrimary() != standby {
				return s.GetPrimary() + " is"
			}
			return ""
		})
		moved <- errors.Join(err, r.KillNode(p)) // before it starts a clone
	}()
	a, err := r.upgrade(t.Context(), standby, to, func(string) {})
	must(t, errors.Join(err, <-moved))
	if !a.GetDone() {
		t.Fatal(a.GetReason())
	}
	r.create(t, standby, "/former/after")
	must(t, r.KillNode(standby))
	r.start(t, p)
	t.Logf("preview: %v", r.force(t, p))
	if !r.has(t, p, "/former/before") || r.has(t, p, "/former/after") {
		t.Error("the former primary does not serve what it had")
	}
	r.start(t, standby)
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	must(t, r.WaitArmed(ctx))
	r.discardsLostWrites(t, standby, "pgdata.lost-database-")
	must(t, r.Switchover(ctx, standby))
	if !r.has(t, standby, "/former/before") || r.has(t, standby, "/former/after") {
		t.Error("the lost primary came back with a different history")
	}
}

// nothingLeft waits until no node has temporary files of an upgrade.
func (r *rig) nothingLeft(t *testing.T) {
	t.Helper()
	r.eventually(t, "nothing is left of the upgrade", func(ctx context.Context) error {
		for _, node := range cluster.DataNodes {
			if left, _ := filepath.Glob(filepath.Join(r.DataDir(node), "pgdata.*")); len(left) > 0 {
				return fmt.Errorf("%s has %v", node, left)
			}
			if _, err := os.Stat(filepath.Join(r.DataDir(node), "upgrade")); err == nil {
				return fmt.Errorf("%s has the state of an upgrade", node)
			}
		}
		left, err := r.leftOnPrimary(ctx)
		if err == nil && left > 0 {
			err = fmt.Errorf("the primary has %d publications and replication slots for it", left)
		}
		return err
	})
}

// leftOnPrimary counts what a standby creates there to copy the databases.
func (r *rig) leftOnPrimary(ctx context.Context) (n int, err error) {
	conn, err := r.superuser(ctx, r.Primary(ctx))
	if err != nil {
		return 0, err
	}
	defer conn.Close(ctx)
	err = conn.QueryRow(ctx,
		`SELECT (SELECT count(*) FROM pg_publication) +
			(SELECT count(*) FROM pg_replication_slots WHERE slot_type = 'logical')`).Scan(&n)
	return n, err
}

// superuser opens a session in kine's database on a node's PostgreSQL.
func (r *rig) superuser(ctx context.Context, node string) (*pgx.Conn, error) {
	secrets, err := passwords.Load(r.DataDir(node))
	if err != nil {
		return nil, err
	}
	return pgx.Connect(ctx, fmt.Sprintf("host=%s port=%d user=kineshim password=%s dbname=kubernetes",
		filepath.Join(r.DataDir(node), "sock"), r.Ports(node).Postgres, secrets.Superuser))
}
