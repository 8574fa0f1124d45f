package recovery

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/restarts"
	"kineshim/testkit/testenv"
	"kineshim/volumes/restore"
	"kineshim/workloads"
	"kineshim/workloads/rules"
)

var nights = flag.Uint64("nights", 20, "the number of random update windows")

type nightEvent struct {
	at   time.Duration
	name string
}

// nightFaults do nothing if they aren't possible at the time.
var nightFaults = map[string]func(*night){
	"poweroff": func(n *night) {
		if n.on && n.shutdownAt.IsZero() {
			n.byWindow = false
			n.shutDown()
			n.must(n.store().CancelForPoweroff(n.t.Context(), "node1", fmt.Sprint(n.instance)))
		}
	},
	"reboot": func(n *night) {
		// logind refuses a second reboot, unless the first was dropped. Nothing shows that for ten minutes.
		isFirst := n.acceptedAt.IsZero() || time.Since(n.acceptedAt) > 10*time.Minute
		if n.on && n.shutdownAt.IsZero() && isFirst {
			n.byWindow = false
			n.shutDown()
		}
	},
	"crash": func(n *night) {
		if n.on {
			n.switchOff()
		}
	},
	"return": func(n *night) {
		if !n.on {
			n.on, n.bootedAt, n.byWindow, n.announced = true, time.Now(), false, false
			n.instance++
		}
	},
	"crash at start": func(n *night) { // too quickly for the daemon to observe it running
		if !n.on {
			n.instance++
			n.byWindow, n.announced = false, false
			n.peer.PeerInstance, n.peer.PeerStopping = fmt.Sprint(n.instance), false
		}
	},
	"machine answers": func(n *night) { n.answersUntil = time.Now().Add(nightTick) },
	"witness is down": func(n *night) { n.witnessDownUntil = time.Now().Add(2 * nightTick) },
	"node2 reboots":   (*night).rebootSurvivor,
	"shimctl shutdown": func(n *night) {
		if !n.on {
			n.daemon.NoteClusterShutdown()
			n.byWindow, n.announced = false, true
			n.rebootSurvivor()
		}
	},
	"cancel": func(n *night) {
		q, err := n.store().Cancel(n.t.Context(), "root")
		n.must(err)
		n.vetoed = n.vetoed || q.ID != ""
	},
	"restore": func(n *night) { n.keys.restore() },
	"cordon":  func(n *night) { n.cordoned = true },
	"maintenance": func(n *night) {
		if n.on {
			n.cordoned, n.cordonedFor = true, rules.ForMaintenance
		}
	},
	"unhealthy":     func(n *night) { n.sickUntil = time.Now().Add(6 * time.Minute) },
	"job is killed": func(n *night) { n.startJob("node1") },
}

func (n *night) rebootSurvivor() {
	n.stopDaemon()
	n.peer, n.silentSince = workloads.Standing{}, time.Now()
	n.disturbed = n.disturbed || (!n.on && !n.announced) // only an announced stop is stored

	n.publish()
	n.startDaemon()
	n.startJob("node2")
}

func TestWindowReboot_OnlyItPermitsARecovery(t *testing.T) {
	const m = time.Minute
	type events = []nightEvent
	delayed := nightSetup{rebootDelay: 3 * m}

	for name, c := range map[string]struct {
		setup  nightSetup
		events events
		// reboots is the number of the job's reboots, and recovered the result after 30 minutes.
		reboots   int
		recovered bool
	}{
		"it never returns":           {reboots: 1, recovered: true},
		"a slow backup":              {nightSetup{backupTakes: 9 * m}, nil, 1, true},
		"a delayed reboot":           {delayed, nil, 1, true},
		"the shutdown crashes":       {nightSetup{}, events{{m - 15*time.Second, "crash"}}, 1, true},
		"the survivor reboots early": {nightSetup{}, events{{5 * m, "node2 reboots"}}, 1, true},
		"unhealthy after the backup": {nightSetup{backupTakes: m}, events{{m, "unhealthy"}}, 1, true},

		"a failed backup":        {nightSetup{backupFails: true}, nil, 1, false},
		"too slow a backup":      {nightSetup{backupTakes: 11 * m}, nil, 1, false},
		"a backup that hangs":    {nightSetup{backupTakes: never, ignoresTimeout: true}, nil, 1, false},
		"an operator's run":      {nightSetup{byOperator: true}, nil, 1, false},
		"reboot in the backup":   {nightSetup{backupTakes: 5 * m}, events{{2 * m, "reboot"}}, 0, false},
		"poweroff in the backup": {nightSetup{backupTakes: 5 * m}, events{{2 * m, "poweroff"}}, 0, false},
		"cancel in the backup":   {nightSetup{backupTakes: 5 * m}, events{{2 * m, "cancel"}}, 0, false},
		"reboot after the backup": {nightSetup{backupTakes: m},
			events{{m, "unhealthy"}, {3 * m, "reboot"}}, 0, false},
		"reboot after a refusal":   {nightSetup{begin: errRefused}, events{{2 * m, "reboot"}}, 0, false},
		"reboot after an error":    {nightSetup{begin: errors.New("timeout")}, events{{2 * m, "reboot"}}, 0, false},
		"reboot after a dead job":  {nightSetup{begin: errJobKilled}, events{{2 * m, "reboot"}}, 0, false},
		"reboot after it was lost": {nightSetup{rebootDelay: never}, events{{11 * m, "reboot"}}, 1, false},
		"poweroff overtakes it":    {delayed, events{{2 * m, "poweroff"}}, 1, false},
		"and the keys come back":   {delayed, events{{2 * m, "poweroff"}, {5 * m, "restore"}}, 1, false},
		"someone's cordon":         {delayed, events{{2 * m, "cordon"}}, 1, false},
		"maintenance":              {delayed, events{{2 * m, "maintenance"}}, 1, false},

		"heard, and then stopped": {nightSetup{}, events{{3 * m, "return"}, {3 * m, "reboot"}}, 1, false},
		"heard, and then crashed": {nightSetup{}, events{{3 * m, "return"}, {3 * m, "crash"}}, 1, false},
		"heard only once":         {nightSetup{}, events{{3 * m, "crash at start"}}, 1, false},
		"heard, and both restart": {nightSetup{},
			events{{3 * m, "return"}, {3 * m, "reboot"}, {5 * m, "node2 reboots"}}, 1, false},
		"an older run's keys": {nightSetup{},
			events{{3 * m, "return"}, {6 * m, "reboot"}, {8 * m, "restore"}}, 1, false},
		"cancel":              {nightSetup{}, events{{5 * m, "cancel"}}, 1, false},
		"cancel when due":     {nightSetup{}, events{{20 * m, "cancel"}}, 1, false},
		"cancel, and restore": {nightSetup{}, events{{5 * m, "cancel"}, {6 * m, "restore"}}, 1, false},
		"shimctl shutdown":    {nightSetup{}, events{{5 * m, "shimctl shutdown"}}, 1, false},

		"its machine answers":       {nightSetup{}, events{{15 * m, "machine answers"}}, 1, false},
		"the witness is down":       {nightSetup{}, events{{15 * m, "witness is down"}}, 1, false},
		"the survivor reboots late": {nightSetup{}, events{{15*m + nightTick, "node2 reboots"}}, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := runNight(t, c.setup, c.events, 30*m)
			if n.reboots != c.reboots || n.recovered != c.recovered {
				t.Errorf("%d reboots, recovered: %t; want %d, %t\n%q",
					n.reboots, n.recovered, c.reboots, c.recovered, n.history)
			}
		})
	}
}

func TestWindowReboot_RecoveryOutlastsTheRunsPatience(t *testing.T) {
	n := runNight(t, nightSetup{}, nil, 70*time.Minute)
	if q, err := n.store().Load(t.Context()); err != nil || !q.Failed() || !n.recovered {
		t.Errorf("recovered: %t, with the request %+v, %v; want a recovery, and a stopped run", n.recovered, q, err)
	}
}

// stageWithRestarts adds the keys of rolling restarts to a stage's.
type stageWithRestarts struct {
	*stage
	restarts *nightKeys
}

func (s stageWithRestarts) Range(ctx context.Context, r *etcdserverpb.RangeRequest,
	_ ...grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	if strings.HasPrefix(string(r.Key), "/kineshim/restart/") {
		return s.restarts.Range(ctx, r)
	}
	return s.stage.Range(ctx, r)
}

func TestWindowReboot_IsJudgedAgainAfterTheDownload(t *testing.T) {
	damage := func(key string) func(*night, *stage) {
		return func(n *night, _ *stage) { n.keys.values[key].Value = []byte("{") }
	}

	for name, c := range map[string]struct {
		meanwhile func(*night, *stage)
		want      error
	}{
		"nothing":             {func(*night, *stage) {}, nil},
		"a late witness":      {func(_ *night, s *stage) { s.verdict.ConfirmedMs = 0 }, errUnconfirmed},
		"its kineshim":        {func(_ *night, s *stage) { s.verdict.LastInstance = "1" }, restore.ErrCalledOff},
		"a pause":             {func(_ *night, s *stage) { s.verdict.OnlyStopped = false }, restore.ErrCalledOff},
		"a cordoned survivor": {func(_ *night, s *stage) { s.own.Spec.Unschedulable = true }, restore.ErrCalledOff},
		"a damaged reboot":    {damage(restarts.RebootKey), restore.ErrCalledOff},
		"a damaged request":   {damage(restarts.RequestKey), restore.ErrCalledOff},
		"--cancel":            {func(n *night, _ *stage) { nightFaults["cancel"](n) }, restore.ErrCalledOff},
		"--cancel, and a restore that the job hasn't seen": {func(n *night, _ *stage) {
			nightFaults["cancel"](n)
			n.step("node2")
			n.keys.restore()
		}, restore.ErrCalledOff},
	} {
		t.Run(name, func(t *testing.T) {
			n := runNight(t, nightSetup{}, nil, 2*time.Minute)
			n.t = t

			s := newStage(t)
			s.Restorer.KV = stageWithRestarts{s, n.keys}
			s.renewed = n.renewed
			for _, e := range s.catalog {
				e.Last.Time = n.renewed
			}
			s.verdict = &pb.LossVerdict{Server: "node1", Lost: true, Obstacle: "it was shut down", OnlyStopped: true,
				LastInstance: "0", SilentMs: healthcode.RecoveryAfterReboot.Milliseconds(),
				ConfirmedMs: healthcode.RecoveryAfterReboot.Milliseconds()}
			planned := s.candidates()[0]

			c.meanwhile(n, s)
			if err := s.confirm(t.Context(), planned, n.renewed); !errors.Is(err, c.want) {
				t.Errorf("confirm() = %v, want %v", err, c.want)
			}
		})
	}
}

func TestWindowReboot_RandomNights(t *testing.T) {
	names := slices.Sorted(maps.Keys(nightFaults))
	seeds, recoveries := testenv.Seeds(*nights), 0

	for seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 0))
		rarely := func() bool { return random.IntN(10) == 0 }
		setup := nightSetup{
			backupTakes: oneOf(random, 0, 0, time.Minute, time.Minute, 9*time.Minute, 11*time.Minute),
			rebootDelay: oneOf(random, 0, 0, 30*time.Second, 3*time.Minute, never),
			begin:       oneOf(random, nil, nil, nil, nil, nil, nil, errRefused, errJobKilled),
			backupFails: rarely(), byOperator: rarely(),
		}

		events := make([]nightEvent, random.IntN(5))
		for i := range events {
			within := oneOf(random, 2*time.Minute, 6*time.Minute, 20*time.Minute)
			events[i] = nightEvent{time.Duration(random.Int64N(int64(within))), oneOf(random, names...)}
		}
		slices.SortFunc(events, func(a, b nightEvent) int { return cmp.Compare(a.at, b.at) })

		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			if runNight(t, setup, events, 37*time.Minute).recovered {
				recoveries++
			}
		})
	}
	t.Logf("%d of %d nights have ended with a recovery", recoveries, seeds)
}

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }
