package actions

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/postgres"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	pb "kineshim/proto"
)

// rebuildBy returns an action that replaces the local data by a rewind or a clone, once the primary
// has permitted it. decide/rejoin.go has the reasons.
func rebuildBy(replace func(context.Context, *datanode.Node) error) func(context.Context, *datanode.Node) error {
	return func(ctx context.Context, n *datanode.Node) error {
		if err := stillUnusable(ctx, n); err != nil {
			return err
		}
		nonce := rand.Text()
		// Whatever the response was, the primary need not wait for this attempt any longer.
		defer func() {
			n.Update(func(s *state.State, _ time.Time) { s.Standby.Rebuilt, s.Postgres.Progress = nonce, postgres.Progress{} })
			n.Push.Send()
		}()
		if err := askToRebuild(ctx, n, nonce); err != nil {
			return err
		}
		n.Push.Send()
		err := replace(ctx, n)
		return errors.Join(err, n.Inspect(context.WithoutCancel(ctx)))
	}
}

// stillUnusable returns ErrNotNow if data that were missing or incomplete have become usable: their
// disk may have been mounted, or the programs that read them reinstalled.
func stillUnusable(ctx context.Context, n *datanode.Node) error {
	before := n.State()
	if before.Role() != decide.Absent && before.Role() != decide.Broken {
		return nil
	}
	if err := n.Inspect(ctx); err != nil {
		return err
	}
	if after := n.State(); after.Role() != before.Role() {
		return state.ErrNotNow
	}
	return nil
}

// askToRebuild returns nil if this node may destroy its data.
func askToRebuild(ctx context.Context, n *datanode.Node, nonce string) error {
	ctx, cancel := context.WithTimeout(ctx, datanode.PeerTimeout)
	defer cancel()
	rec, _ := n.Store.Record()
	r, err := n.Peer.BeginRebuild(ctx,
		&pb.BeginRebuildRequest{Node: n.Self, Epoch: rec.Epoch, Instance: n.Instance, Nonce: nonce})
	if err != nil {
		return fmt.Errorf("request the primary's permission: %w", err)
	}
	if !r.Granted {
		return fmt.Errorf("the primary refused the rebuild: %s", r.Reason)
	}
	if now, _ := n.Store.Record(); now.Epoch != rec.Epoch || now.Promotable(n.Self) {
		return state.ErrNotNow
	}
	return nil
}

// rewind takes the data back to where the primary's history left them.
func rewind(ctx context.Context, n *datanode.Node) error {
	n.Transact(func(v *datanode.View) { v.Standby.RewoundEpoch = v.Record.Epoch })
	if err := Halt(ctx, n); err != nil {
		return err
	}
	err := n.Postgres.Rewind(ctx, showProgress(n))
	for _, notTried := range []error{postgres.ErrPrograms, postgres.ErrNoResources, postgres.ErrNoPeer} {
		if errors.Is(err, notTried) {
			n.Update(func(s *state.State, _ time.Time) { s.Standby.RewoundEpoch = 0 })
		}
	}
	return err
}

// clone replaces the data by a copy of the primary's.
func clone(ctx context.Context, n *datanode.Node) error {
	if err := Halt(ctx, n); err != nil {
		return err
	}
	found := damageToRepair(n.View())
	keepAt := n.LostWrites.Set(n.State().Standby.TailID).GetDataDirectory()
	if err := n.Postgres.Clone(ctx, keepAt, showProgress(n)); err != nil {
		return err
	}
	n.Update(func(s *state.State, _ time.Time) { s.Cloned() })
	// Otherwise this copy would count as the better one until it is scrubbed, and take over.
	if source := n.State().Peer.Last; source.GetDataDamaged() {
		n.NoteDamage(damage.Finding{Scope: state.DamageOf(source),
			What: "it is a clone of the damaged data on " + n.Other})
		return nil
	}
	if m := n.State().Peer.Last; m.GetDataDamaged() { // or this copy would count as the better one
		n.NoteDamage(damage.Finding{Scope: state.DamageOf(m),
			What: cmp.Or(m.GetIntegrity().GetDamage(), "damage") + " (copied from " + n.Other + ")"})
		return nil
	}
	if found == "" {
		return nil
	}
	repair := postgres.Repair{At: n.Now().UTC(), What: found}
	n.Log.Warn("damaged data was replaced by a copy of the primary's: check the disk", "found", found, "dir", n.DataDir)
	n.Update(func(s *state.State, now time.Time) { s.Repaired(repair, now) })
	return n.Postgres.MarkRepaired(repair)
}

// damageToRepair describes what the disk has done to the data; "" if a clone has another reason.
func damageToRepair(v *datanode.View) string {
	switch d := &v.Postgres.Data; {
	case d.Damage.Scope != damage.None:
		return d.Damage.What
	case !d.Complete && d.What != "" && !d.Interrupted:
		return d.Why
	}
	return v.In.Local.Unstartable()
}

// adopt replaces the old database by the new one that an upgrade has created.
func adopt(ctx context.Context, n *datanode.Node) error {
	if err := Halt(ctx, n); err != nil {
		return err
	}
	rec, _ := n.Store.Record()
	c, err := n.Copies.Open(0)
	if err != nil {
		return err
	}
	if err = n.Postgres.Adopt(ctx, c.Dir(), rec.SystemID); err == nil {
		n.ClearDamage()
		err = c.Forget()
	}
	return errors.Join(err, n.Inspect(context.WithoutCancel(ctx)))
}
