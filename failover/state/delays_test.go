package state

import (
	"testing"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record"
)

func TestDelays_CountOnlyWhileARunningStandbyStoresNothing(t *testing.T) {
	var standbyLSN record.LSN
	for name, c := range map[string]struct {
		at   func(second int, p *decide.Peer)
		want time.Duration
	}{
		"it stores nothing":     {func(int, *decide.Peer) {}, time.Minute},
		"it keeps reconnecting": {func(s int, p *decide.Peer) { p.Streaming = s%5 < 4 }, time.Minute},
		"it catches up":         {func(int, *decide.Peer) { standbyLSN++ }, time.Second},
		"it was down":           {func(s int, p *decide.Peer) { p.Refused = s > 0 && s < 57 }, 3 * time.Second},
		"it was in recovery":    {func(s int, p *decide.Peer) { p.Streaming = s >= 57 }, 3 * time.Second},
	} {
		in := decide.Input{
			Peer: decide.Peer{Role: decide.Standby, Streaming: true}, Local: decide.Local{StandbyStalled: time.Hour},
		}
		var d delays
		now := time.Now()
		for second := range 60 {
			c.at(second, &in.Peer)
			d.note(&in, standbyLSN, now)
			now = now.Add(time.Second)
			in.Delayed = d.input(now)
		}
		if got := in.Delayed[decide.StandbyWAL]; got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
