package applications

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/postgres/replication"
)

// link drains a backlog at a fixed rate, in bytes per second.
type link struct {
	mu            sync.Mutex // guards the fields below
	rate          float64
	bytes, most   float64
	at            time.Time
	solo, failing bool
}

func (l *link) add(bytes float64) replication.Backlog {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes, l.at = max(0, l.bytes-time.Since(l.at).Seconds()*l.rate)+bytes, time.Now()
	l.most = max(l.most, l.bytes)
	return replication.Backlog{Bytes: int64(l.bytes), Solo: l.solo,
		Writer: &replication.Writer{PID: 7, Database: "shop", Command: "UPDATE"}}
}

func paced(t *testing.T, l *link) *pacer {
	p := newPacer(func(context.Context) (replication.Backlog, error) {
		if l.failing {
			return l.add(0), context.DeadlineExceeded
		}
		return l.add(0), nil
	})
	go p.run(t.Context()) // returns nil with the test
	return p
}

func TestPacer_BoundsTheBacklogAndUsesTheLink(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			l := &link{rate: 5e6 + 45e6*r.Float64(), at: time.Now()}
			p, chunk := paced(t, l), float64(32<<10+r.IntN(1<<20))
			time.Sleep(time.Duration(r.IntN(3000)) * time.Millisecond)
			const total, speed = 100e6, 100e6
			began := time.Now()
			for sent := 0.0; sent < total; sent += chunk {
				p.pause(t.Context())
				l.add(chunk)
				time.Sleep(time.Duration(chunk / speed * float64(time.Second)))
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			if wait, used := l.most/l.rate, total/l.rate/time.Since(began).Seconds(); wait > 1.5 || used < 0.8 {
				t.Errorf("seed %d: a commit waits for %.1f s, and %.0f%% of the link are used", seed, wait, 100*used)
			}
		})
	}
}

func TestPacer_NamesAStatementThatItCannotSlow(t *testing.T) {
	for name, c := range map[string]struct {
		solo, failing bool
		pause         time.Duration
	}{"paired": {pause: maxPause}, "solo": {solo: true}, "unknown": {failing: true}} {
		synctest.Test(t, func(t *testing.T) {
			p := paced(t, &link{rate: 1e6, bytes: 30e6, at: time.Now(), solo: c.solo, failing: c.failing})
			time.Sleep(5 * time.Second)
			began, got := time.Now(), p.condition()
			if p.pause(t.Context()); time.Since(began) != c.pause ||
				strings.Contains(fmt.Sprintf("%+v", got.Params), "PID:7 Command:UPDATE Database:shop") == c.failing {
				t.Errorf("%s: a pause of %v, and %+v", name, time.Since(began), got)
			}
			if time.Sleep(time.Minute); p.condition().Fails() {
				t.Errorf("%s: after the standby has caught up: %+v", name, p.condition())
			}
		})
	}
}
