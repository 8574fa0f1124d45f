package workloads

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"kineshim/internal/config"
	pb "kineshim/proto"
)

func TestLoss_OnlyAConfirmedSilencePermitsARecovery(t *testing.T) {
	const lost = "the machine is lost"
	for name, inject := range map[string]func(*world){
		lost:                       func(w *world) { w.node2.unplugged = true },
		"only kineshim is stopped": func(w *world) { w.node2.kineshimStopped = true },
		"the witness hears it":     func(w *world) { w.peerLinkCut = true },
		"the witness is down too":  func(w *world) { w.node2.unplugged, w.witnessDown = true, true },
		"failover is paused":       func(w *world) { w.node2.unplugged, w.paused = true, true },
	} {
		simulate(t, func(w *world) {
			inject(w)
			w.run(20 * time.Second)

			var v *pb.LossVerdict
			err := w.node1.call(func(ctx context.Context, s Server) (err error) {
				v, err = s.Loss(ctx, nil)
				return err
			})
			permits := v.GetLost() && v.GetObstacle() == ""
			w.require(name, err == nil && permits == (name == lost))
		})
	}
}

func TestAnnouncement_OutlastsARebootUntilTheOtherServerRuns(t *testing.T) {
	var standing Standing
	cfg := Config{DataDir: t.TempDir(), Standing: func() Standing { return standing }, Log: slog.New(slog.DiscardHandler)}
	m := New(cfg)
	expectAfterReboot := func(last Standing, want bool) {
		t.Helper()
		standing = last
		m.observeAnnouncement()

		m, standing = New(cfg), Standing{}
		if m.observeAnnouncement(); m.lastWord().stopped != want {
			t.Fatalf("the stop was announced: %t, want %t", !want, want)
		}
	}

	running := Standing{PeerHeard: time.Now()}
	expectAfterReboot(Standing{PeerStopping: true}, true)
	expectAfterReboot(running, false)

	m.NoteClusterShutdown()
	expectAfterReboot(running, true)
	expectAfterReboot(running, false)
}

func TestLoss_ExcusesNoObstacleButTheOtherServersStop(t *testing.T) {
	for name, c := range map[string]struct {
		paused, shuttingDown, onlyStopped bool
	}{
		"only the stop":          {onlyStopped: true},
		"failover is paused":     {paused: true},
		"this server shuts down": {shuttingDown: true},
	} {
		m := New(Config{DataDir: t.TempDir(), Settings: func() config.Workloads { return config.Workloads{} },
			Standing: func() Standing { return Standing{PeerStopping: true, PeerInstance: "last", Paused: c.paused} }})
		m.api.Store(new(api))
		m.shuttingDown.Store(c.shuttingDown)
		m.observeAnnouncement()

		// An older shimctl only reads the obstacle.
		v, err := Server{Manager: m}.Loss(t.Context(), nil)
		if err != nil || v.Obstacle == "" || v.LastInstance != "last" || v.OnlyStopped != c.onlyStopped {
			t.Errorf("%s: got %v, %v; want an obstacle, and only_stopped: %t", name, v, err, c.onlyStopped)
		}
	}
}
