package state

import (
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/damage"
	"kineshim/postgres"
)

// Input returns everything that a decision may depend on.
func (s *State) Input(env *Env) decide.Input {
	in := decide.Input{
		Self: s.Self, Other: s.Other, Witness: s.Witness, Founder: s.Founder, Timing: s.Timing,
		Record: env.Record, Confirmed: env.Confirmed, Pairing: env.Pairing, Reenrolled: env.Reenrolled,
		Raft:    s.Leadership.input(&env.Raft, &s.Setup, env.Now),
		Local:   s.localInput(env),
		Peer:    s.Peer.input(env.Now, s.Started, s.Leadership.Since),
		Request: s.Requests.input(env.Now),
		Delayed: s.delays.input(env.Now),
	}

	s.addWALComparison(&in)
	return in
}

func (s *State) localInput(env *Env) decide.Local {
	pg, standby, primary, session := &s.Postgres, &s.Standby, &s.Primary, &s.Primary.Session
	now, rec := env.Now, env.Record
	obstacle, _ := s.RepairObstacle(now)
	in := decide.Local{
		Role: s.Role(), SystemID: pg.Data.SystemID, Timeline: pg.Data.Timeline, LSN: pg.Data.MinRecovery,
		MarkerEpoch: pg.Data.Promotion.Epoch, MarkerTimeline: pg.Data.Promotion.Timeline, Successor: pg.Successor,
		UpFor: Since(now, s.Run.UpSince), DownFor: Since(now, pg.DownSince),
		StartFailed: pg.FailedStarts > 0, StartFailures: pg.dataFailures, WALMissing: pg.walMissing,
		Unread: pg.Unread != "", AccessDenied: now.Before(s.Rebuild.deniedUntil),
		FinishedRecovery: pg.Data.Promotion.FinishedRecovery,
		Disk: decide.Disk{
			Low: env.Disk.Low, Roomy: env.Disk.Roomy, Full: env.Disk.Full, Failing: env.Disk.Failing != "",
			Damage: pg.Data.Damage.Scope(),
		},
		VIPsDown: s.VIPs.down,
		Checked:  s.Run.Table.Checked && !s.LacksPeersRows(rec), CheckFailingFor: Since(now, s.Run.Table.Check.Since),
		DelaysRepair: obstacle != "", MayOutdoPeer: s.MayOutdoPeer(), HandedOverRecently: s.handedOverRecently(now),
		LostWAL:    len(pg.Data.Damage.Of(damage.LostWAL)) > 0,
		Disowned:   rec.Initialized() && s.Tenure.disownedEpoch == rec.Epoch,
		Superseded: rec.Initialized() && s.Tenure.supersededEpoch == rec.Epoch,

		Frozen: standby.Frozen, UpstreamUnclear: standby.UpstreamUnclear, RewoundEpoch: s.Rebuild.RewoundEpoch,
		KeepData: env.KeepData, UnresponsiveFor: Since(now, s.Run.Observing.Since),

		PromotedEpoch: primary.Epoch, PromotedLSN: primary.SwitchLSN, Granted: s.Tenure.Granted(),
		Served:           rec.Initialized() && s.Tenure.ServedEpoch == rec.Epoch,
		WritesFailingFor: Since(now, primary.WritesFailingSince), SetupFailingFor: Since(now, primary.Setup.Since),
		HungFor: primary.hungFor(now),

		Session: env.SessionAlive, EpochCommitted: session.EpochCommitted, Engine: session.Engine,
		Solo: env.Solo, Proven: session.Proven, JoinBackoff: now.Before(session.noJoinUntil),
		Slot: session.Slot, SlotLost: s.Run.Obs.SlotLost,
	}
	if s.Tenure.steppedDownEpoch == rec.Epoch {
		in.SteppedDownAt = s.Tenure.steppedDownAt
	}
	if s.Tenure.tookOverEpoch == rec.Epoch {
		in.TookOverAt = s.Tenure.tookOverAt
	}
	if !s.Run.ObsAt.IsZero() {
		in.Timeline = s.Run.Obs.Timeline
	}

	switch in.Role {
	case decide.Stopped:
		in.SnapshotPending, in.FollowFailed = pg.snapshotPending, pg.followFailed
	case decide.Standby:
		if !s.Run.ObsAt.IsZero() {
			in.LSN = s.Run.Received()
		}
		in.UpstreamUnclear = in.UpstreamUnclear || s.Run.Obs.PeerChanged
		in.Streaming, in.SettingsTooSmall = standby.UnstreamedSince.IsZero(), standby.Replay.settingsTooSmall
		in.NotStreaming, in.WALRemoved = Since(now, standby.UnstreamedSince), standby.WALRemoved
		in.WALUncheckedFor = s.walUncheckedFor(now)
		in.UnverifiedSinceStart = !s.Run.Verification.Done
		in.LackedWALAgo = Since(now, s.Run.Verification.lackedAt)
	case decide.Primary:
		if primary.Timeline != 0 {
			in.Timeline = primary.Timeline
		}
		in.LSN = s.Run.Obs.FlushLSN
		addReplication(&in, &s.Run.Obs, Since(now, session.StalledSince))
		in.HeldUp = session.HeldUp
	}
	return in
}

// addReplication adds what a primary knows about its standby.
func addReplication(in *decide.Local, obs *postgres.Observation, stalled time.Duration) {
	sender, found := walsenderOf(obs)
	in.StandbyStreams, in.StandbyStalled = found && sender.State == "streaming", stalled
	in.StandbyAhead = in.StandbyStreams && sender.FlushLSN > obs.FlushLSN
	if found && obs.FlushLSN > sender.FlushLSN {
		in.LagBytes = uint64(obs.FlushLSN - sender.FlushLSN)
	}
	if !in.StandbyStreams && in.StandbyStalled == 0 {
		in.StandbyStalled = time.Nanosecond
	}

	for _, w := range obs.Standbys {
		if w.AppName == postgres.StandbyName && w.ReplyAge > StaleWalsender {
			in.StaleWalsender = true
		}
	}
}

// ReplicationLag returns how long the standby has been behind the primary, on either of them.
func (s *State) ReplicationLag(in *decide.Input, now time.Time) (lag time.Duration, known bool) {
	switch {
	case in.Local.Role == decide.Primary && in.Local.StandbyStreams:
		sender, _ := walsenderOf(&s.Run.Obs)
		return s.Primary.Session.lag.behind(sender.FlushLSN, now), true
	case in.Local.Role == decide.Standby && in.Local.Streaming && in.Peer.Age <= in.Timing.Silence:
		return s.Peer.lag.behind(in.Local.LSN, now), true
	}
	return 0, false
}
