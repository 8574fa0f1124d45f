package state

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/record"
	"kineshim/postgres"
)

// standby returns the observation of a streaming standby at the given positions.
func standby(received, replayed record.LSN, change ...func(*postgres.Observation)) postgres.Observation {
	o := postgres.Observation{InRecovery: true, ReceiveLSN: received, ReplayLSN: replayed,
		WalReceiver: postgres.WalReceiver{PID: 1, Status: "streaming"}}
	for _, c := range change {
		c(&o)
	}
	return o
}

func TestReplay_Trouble(t *testing.T) {
	const mb = record.LSN(1 << 20)
	paused := func(o *postgres.Observation) { o.ReplayPaused = true }
	outgrown := func(o *postgres.Observation) { o.ReplayPaused, o.SettingTooSmall = true, "max_connections" }
	alone := func(o *postgres.Observation) { o.WalReceiver = postgres.WalReceiver{} }
	type sample struct {
		after time.Duration
		obs   postgres.Observation
		want  string // part; "": no trouble
	}
	for name, samples := range map[string][]sample{
		"all is replayed": {{0, standby(mb, mb), ""}, {time.Hour, standby(mb, mb), ""}},
		"partial record, disconnected": {{0, standby(mb, mb), ""}, {time.Second, standby(mb+9, mb, alone), ""},
			{time.Hour, standby(mb+9, mb, alone), ""}},
		"paused by hand": {{0, standby(mb, mb), ""},
			{time.Second, standby(mb, mb, paused), "pg_wal_replay_resume"}, {time.Second, standby(mb, mb), ""}},
		"paused for a setting": {{0, standby(mb, mb, outgrown), "larger max_connections"}},
		"much to replay after a start": {{0, standby(900*mb, mb), "899.0 MiB left to replay"},
			{time.Second, standby(900*mb, 500*mb), "400.0 MiB"}, {time.Second, standby(901*mb, 900*mb), ""}},
		"stuck": {
			{0, standby(mb, mb), ""}, {time.Second, standby(2*mb, mb), ""},
			{6 * time.Second, standby(3*mb, mb), "replayed nothing for more than 5s"},
			{time.Second, standby(3*mb, 3*mb), ""},
		},
		"long idle, then a write": {{0, standby(mb, mb), ""}, {time.Hour, standby(mb, mb), ""},
			{time.Second, standby(2*mb, mb), ""}, {time.Second, standby(2*mb, 2*mb), ""}},
		"replays too slowly": {
			{0, standby(mb, mb), ""}, {time.Second, standby(100*mb, mb), ""}, {4 * time.Second, standby(300*mb, 2*mb), ""},
			{4 * time.Second, standby(300*mb, 3*mb), ""},
			{4 * time.Second, standby(300*mb, 4*mb), ""}, {4 * time.Second, standby(300*mb, 5*mb), ""},
			{4 * time.Second, standby(300*mb, 6*mb), ""},
			{4 * time.Second, standby(300*mb, 7*mb), ""}, {4 * time.Second, standby(300*mb, 8*mb), ""},
			{4 * time.Second, standby(300*mb, 9*mb), "291.0 MiB"},
			{time.Second, standby(301*mb, 200*mb), "101.0 MiB"}, {time.Second, standby(302*mb, 301*mb), ""},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var r Replay
			now := time.Now()
			for i, l := range samples {
				now = now.Add(l.after)
				r.note(l.obs, now)
				if (r.Trouble == "") != (l.want == "") || !strings.Contains(r.Trouble, l.want) {
					t.Errorf("sample %d: %q, want %q", i, r.Trouble, l.want)
				}
			}
		})
	}
}
