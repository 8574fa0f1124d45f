package actions

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/internal/damage/damagepb"
	"kineshim/internal/record"
	"kineshim/postgres"
	pb "kineshim/proto"
)

// rebuildBy returns an action that replaces the local data by a rewind or a clone. decide/rejoin.go
// has the reasons.
func rebuildBy(replace func(context.Context, *datanode.Node) error) func(context.Context, *datanode.Node) error {
	return func(ctx context.Context, n *datanode.Node) error {
		nonce := rand.Text()
		err := prepareRebuild(ctx, n, nonce)
		if err == nil {
			n.Push.Send()
			err = replace(ctx, n)
			err = errors.Join(err, n.Inspect(context.WithoutCancel(ctx)))
		}

		// Whatever the result is, the primary need not wait for this attempt any longer.
		n.Update(func(s *state.State, _ time.Time) {
			s.Rebuild.Nonce, s.Postgres.Progress = nonce, postgres.Progress{}
			if ctx.Err() == nil && !errors.Is(err, state.ErrNotNow) {
				s.Rebuild.LastErr = err
			}
		})
		n.Push.Send()
		return err
	}
}

// prepareRebuild returns nil once the lost writes are saved, and the primary has permitted the
// rebuild.
func prepareRebuild(ctx context.Context, n *datanode.Node, nonce string) error {
	if n.State().Requests.UpgradeTo != 0 { // the upgrade may make this node the primary at any moment
		return state.ErrNotNow
	}
	if err := stillUnusable(ctx, n); err != nil {
		return err
	}

	checkedAgainst, _ := n.Store.Record()
	if err := saveLostWrites(ctx, n); err != nil {
		return fmt.Errorf("check for lost writes: %w", err)
	}
	return askToRebuild(ctx, n, checkedAgainst, nonce)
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

// askToRebuild returns nil if this node may destroy its data, and the primary still has the epoch
// and the timeline of the given record.
func askToRebuild(ctx context.Context, n *datanode.Node, rec *record.Record, nonce string) error {
	ctx, cancel := context.WithTimeout(ctx, datanode.PeerTimeout)
	defer cancel()

	s := n.State()
	r, err := n.Peer.BeginRebuild(ctx, &pb.BeginRebuildRequest{
		Node: n.Self, Epoch: rec.Epoch, Timeline: rec.Timeline, Instance: n.Instance, Nonce: nonce,
		Damaged: len(s.Postgres.Data.Damage) > 0, KnowsSourceDamage: s.Peer.Last.GetDataDamaged(),
		HasData: s.Postgres.Data.Complete, LostWrites: n.LostWrites.Set(s.Rebuild.TailID) != nil,
	})
	if err != nil {
		return fmt.Errorf("request the primary's permission: %w", err)
	}
	if !r.Granted {
		return fmt.Errorf("the primary refused the rebuild: %s", r.Reason)
	}

	if now, _ := n.Store.Record(); now.Epoch != rec.Epoch || now.Timeline != rec.Timeline || now.Promotable(n.Self) {
		return state.ErrNotNow
	}
	return nil
}

// rewind takes the data back to where the primary's history left them.
func rewind(ctx context.Context, n *datanode.Node) error {
	if v := n.View(); v.MayOutdoPeer() || v.KeepData { // learned since the decision: it needs a clone
		return state.ErrNotNow
	}
	n.Transact(func(v *datanode.View) { v.Rebuild.RewoundEpoch = v.Record.Epoch })
	if err := Halt(ctx, n); err != nil {
		return err
	}
	err := rewindOrClone(ctx, n)
	if errors.Is(err, postgres.ErrWALRemoved) { // normal after a long absence; RewoundEpoch leads to the clone
		n.Log.Info("the primary no longer has the WAL that a rewind needs; cloning instead")
		return state.ErrNotNow
	}
	if err == nil {
		n.Update(func(s *state.State, _ time.Time) { s.Rebuild.TailID = "" })
	}

	notTried := errors.Is(err, postgres.ErrPrograms) || errors.Is(err, postgres.ErrNoResources) ||
		errors.Is(err, postgres.ErrNoPeer) || damage.LacksAccess(err)
	if notTried {
		n.Update(func(s *state.State, _ time.Time) { s.Rebuild.RewoundEpoch = 0 })
	}
	if damage.LacksAccess(err) {
		n.Update(func(s *state.State, now time.Time) { s.Rebuild.AccessDenied(err, now) })
	}
	return err
}

// rewindOrClone takes the way that transfers less. pg_rewind copies all of the primary's WAL files,
// which in a small cluster are larger than its data.
func rewindOrClone(ctx context.Context, n *datanode.Node) error {
	// A clone would spread the primary's damage, or erase the findings here.
	v := n.View()
	hasDamage := v.Peer.Last.GetDataDamaged() || len(v.Postgres.Data.Damage) > 0
	if hasDamage || v.AlwaysRewinds {
		return n.Postgres.Rewind(ctx, showProgress(n))
	}

	err := n.Postgres.RewindIfSmaller(ctx, showProgress(n))
	if !errors.Is(err, postgres.ErrCloneIsSmaller) {
		return err
	}
	n.Log.Info("a clone transfers less than a rewind; cloning instead")
	if err = clone(ctx, n); err == nil || ctx.Err() != nil {
		return err
	}

	// The clone may have met a damaged page on the primary. A rewind keeps the intact one here.
	n.Log.Warn("the clone has failed; rewinding instead", "error", err)
	return n.Postgres.Rewind(ctx, showProgress(n))
}

// clone replaces the data by a copy of the primary's.
func clone(ctx context.Context, n *datanode.Node) error {
	if err := Halt(ctx, n); err != nil {
		return err
	}
	v := n.View()
	keepAt := n.LostWrites.Set(v.Rebuild.TailID).GetDataDirectory()
	if keepAt == "" && v.MayOutdoPeer() {
		keepAt = n.Postgres.NextSetAside()
	}
	copyPeer := n.Postgres.Clone
	if v.Peer.Last.GetDataDamaged() {
		copyPeer = n.Postgres.CloneDamaged
	}
	if err := copyPeer(ctx, keepAt, showProgress(n)); err != nil {
		n.Update(func(s *state.State, now time.Time) { s.CloneFailed(err, now) })
		return err
	}
	n.Update(func(s *state.State, _ time.Time) { s.Cloned() })
	inheritDamage(n)
	if found := damageToRepair(v); found != "" {
		noteRepair(n, found)
	} else if why := unstartable(v); why != "" {
		wasFreshClone := v.Postgres.FreshClone()
		n.Update(func(s *state.State, _ time.Time) { s.Postgres.ClonedUnstartable(why, wasFreshClone) })
	}
	return nil
}

// confirmingRepair returns a start that also records the repair of data that didn't start.
func confirmingRepair(start func(context.Context, *datanode.Node) error) func(context.Context, *datanode.Node) error {
	return func(ctx context.Context, n *datanode.Node) error {
		if err := start(ctx, n); err != nil {
			return err
		}

		var found string
		n.Update(func(s *state.State, _ time.Time) { found = s.Postgres.ConfirmRepair() })
		if found != "" {
			noteRepair(n, found)
		}
		return nil
	}
}

func noteRepair(n *datanode.Node, found string) {
	n.Log.Warn("damaged data was replaced by a copy of the primary's: check the disk", "found", found, "dir", n.DataDir)
	n.ChangeRepair(func(r *postgres.Repair) {
		r.At, r.What = n.Now().UTC(), found
		r.Clones++
	})
	n.Update(func(s *state.State, now time.Time) { s.Repaired(now) })
}

// inheritDamage gives a clone the findings of its source. Otherwise it would count as the better copy
// until it is scrubbed, and take over.
func inheritDamage(n *datanode.Node) {
	found := damagepb.Verdict(n.State().Peer.Last)
	for i := range found {
		found[i].Check, found[i].What = damage.Inherited, "it is a clone of the damaged data on "+n.Other
	}
	n.Revise(found, nil)
}

// damageToRepair describes what the disk is known to have done to the data; "" if nothing is known.
func damageToRepair(v *datanode.View) string {
	switch d := &v.Postgres.Data; {
	case d.Damage.Scope() > v.In.Peer.Disk.Damage:
		return d.Damage.Worst().What
	case !d.Complete && d.What != "" && !d.Interrupted:
		return d.Why
	}
	return ""
}

// unstartable returns why failed starts point to the data; "" if they don't.
func unstartable(v *datanode.View) string {
	if d := &v.Postgres.Data; d.NeedsUpstream { // the first start after a rewind depends on the primary and its WAL
		return ""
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
