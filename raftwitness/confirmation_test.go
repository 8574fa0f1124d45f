package raftwitness

import (
	"bytes"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/raftwitness/election"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/memnet"
)

// readsBubble is a cluster that a leads, and that counts a's heartbeats for reads.
type readsBubble struct {
	*bubble
	toStandby, toWitness atomic.Int64
	// unmarked removes their mark, so that the other voters treat them as 0.7.0 does.
	unmarked atomic.Bool
}

func inReadsBubble(t *testing.T, test func(*readsBubble)) {
	dir := votertest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		r := new(readsBubble)
		r.bubble = newBubbleWithPromise(t, 1, dir, defaultPromise, func(b *bubble) {
			b.nodes["a"].cfg.Dial = r.counting(b.nodes["a"].cfg.Dial)
		})
		defer func() {
			for _, name := range votertest.Names {
				r.stop(name, false, false)
			}
			r.wg.Wait()
		}()

		r.watch(10 * defaultPromise)
		if r.node("b").LeaseLeft() > 0 {
			if err := r.node("b").HandOver(t.Context(), "a"); err != nil {
				t.Fatal(err)
			}
		}
		r.within(5*time.Second, "a has a lease", func() bool { return r.node("a").LeaseLeft() > 0 })
		r.watch(time.Second)
		test(r)
	})
}

func (r *readsBubble) counting(dial dialFunc) dialFunc {
	return func(address string, timeout time.Duration) (net.Conn, error) {
		c, err := dial(address, timeout)
		if err != nil {
			return nil, err
		}
		if address == "w" {
			return countingConn{c, &r.toWitness, &r.unmarked}, nil
		}
		return countingConn{c, &r.toStandby, &r.unmarked}, nil
	}
}

type countingConn struct {
	net.Conn
	heartbeats *atomic.Int64
	unmarked   *atomic.Bool
}

func (c countingConn) Write(b []byte) (int, error) {
	mark := []byte("kineshim-read")
	c.heartbeats.Add(int64(bytes.Count(b, mark)))
	if c.unmarked.Load() {
		b = bytes.ReplaceAll(b, mark, bytes.ToUpper(mark))
	}
	return c.Conn.Write(b)
}

// confirm confirms one read on a.
func (r *readsBubble) confirm(peerTerm uint64) error {
	return r.node("a").ConfirmLeadership(r.t.Context(), peerTerm)
}

// read has 64 clients read continuously, and returns the number of reads and the longest wait.
func (r *readsBubble) read(d time.Duration) (reads int64, longest time.Duration) {
	var clients sync.WaitGroup
	var mu sync.Mutex // guards the results
	end := time.Now().Add(d)
	for range 64 {
		clients.Go(func() {
			for began := time.Now(); began.Before(end); began = time.Now() {
				if err := r.confirm(0); err != nil {
					r.t.Errorf("ConfirmLeadership() = %v", err)
					return
				}

				mu.Lock()
				reads++
				longest = max(longest, time.Since(began))
				mu.Unlock()
			}
		})
	}
	clients.Wait()
	return reads, longest
}

func TestConfirmLeadership_ReadsShareHeartbeatsToTheStandby(t *testing.T) {
	for name, prepare := range map[string]func(*readsBubble){
		"healthy":             func(*readsBubble) {},
		"the witness is down": func(r *readsBubble) { r.stop("w", true, false) },
		"older voters":        func(r *readsBubble) { r.unmarked.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			inReadsBubble(t, func(r *readsBubble) {
				prepare(r)
				reads, longest := r.read(500 * ms)

				if longest > 10*ms {
					r.t.Errorf("a read waited for %v", longest)
				}
				if sent := r.toStandby.Load(); sent == 0 || sent > reads/16 {
					r.t.Errorf("%d reads sent %d heartbeats to the standby", reads, sent)
				}
				if sent := r.toWitness.Load(); sent != 0 {
					r.t.Errorf("the witness got %d heartbeats for reads; want none", sent)
				}
			})
		})
	}
}

func TestConfirmLeadership_AsksTheWitnessOnlyWhileTheStandbyIsLate(t *testing.T) {
	for name, fail := range map[string]func(*readsBubble){
		"silent":   func(r *readsBubble) { r.isolate("b") },
		"refusing": func(r *readsBubble) { r.stop("b", false, false) },
	} {
		t.Run(name, func(t *testing.T) {
			inReadsBubble(t, func(r *readsBubble) {
				fail(r)
				reads, longest := r.read(400 * ms)
				if mean := 64 * 400 * ms / time.Duration(max(reads, 1)); longest > 35*ms || mean > 5*ms {
					r.t.Errorf("reads waited for %v on average, and at most %v", mean, longest)
				}

				r.heal()
				r.watch(2 * time.Second)
				before := r.toWitness.Load()
				r.read(100 * ms)
				if sent := r.toWitness.Load() - before; sent != 0 {
					r.t.Errorf("the witness got %d heartbeats after the standby's return; want none", sent)
				}
			})
		})
	}
}

func TestConfirmLeadership_WaitsForADistantWitness(t *testing.T) {
	inReadsBubble(t, func(r *readsBubble) {
		r.net.SetFar("w", memnet.FarLink{RoundTrip: 200 * ms})
		r.watch(2 * time.Second)
		r.isolate("b")
		r.read(3 * time.Second)
	})
}

func TestConfirmLeadership_IgnoresEarlierHeartbeats(t *testing.T) {
	inReadsBubble(t, func(r *readsBubble) {
		// Both voters accept Raft's heartbeats, but their answers are delayed.
		r.net.SetCut("b", "a", true)
		r.net.SetCut("w", "a", true)
		r.watch(150 * ms)
		r.isolate("a")

		r.wg.Go(func() {
			time.Sleep(10 * ms)
			r.net.SetCut("b", "a", false)
			r.net.SetCut("w", "a", false)
		})
		began := time.Now()
		if err := r.confirm(0); !errors.Is(err, election.ErrUnconfirmed) {
			r.t.Errorf("ConfirmLeadership() = %v; want %v", err, election.ErrUnconfirmed)
		}
		if waited := time.Since(began); waited > 2*defaultPromise+50*ms {
			r.t.Errorf("the read failed only after %v", waited)
		}
	})
}

func TestConfirmLeadership_IgnoresAnEarlierReadsHeartbeat(t *testing.T) {
	inReadsBubble(t, func(r *readsBubble) {
		r.read(10 * ms) // opens the connections
		r.cut("a", "w")
		r.net.SetCut("b", "a", true)
		earlier, later := make(chan error, 1), make(chan error, 1)
		r.wg.Go(func() { earlier <- r.confirm(0) })
		r.watch(10 * ms)

		r.net.SetCut("a", "b", true)
		r.wg.Go(func() { later <- r.confirm(0) })
		r.watch(10 * ms)
		r.net.SetCut("b", "a", false)

		if err := <-earlier; err != nil {
			r.t.Errorf("the earlier read: ConfirmLeadership() = %v", err)
		}
		if err := <-later; !errors.Is(err, election.ErrUnconfirmed) {
			r.t.Errorf("the later read: ConfirmLeadership() = %v; want %v", err, election.ErrUnconfirmed)
		}
	})
}

func TestConfirmLeadership_StandbysTerm(t *testing.T) {
	inReadsBubble(t, func(r *readsBubble) {
		term := r.node("b").VotingTerm()
		if err := r.node("b").ConfirmLeadership(r.t.Context(), term); err == nil {
			r.t.Error("a follower has confirmed a read")
		}

		r.isolate("a")
		if err := r.confirm(term); err != nil {
			r.t.Errorf("in the leader's term: ConfirmLeadership() = %v", err)
		}
		if err := r.confirm(term + 1); !errors.Is(err, election.ErrUnconfirmed) {
			r.t.Errorf("in a later term: ConfirmLeadership() = %v; want %v", err, election.ErrUnconfirmed)
		}
	})
}
