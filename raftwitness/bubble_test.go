package raftwitness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/storage"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/memnet"
	"kineshim/testkit/testenv"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// bubble is three real voters with hashicorp/raft, in virtual time and over a network in memory.
// The seed decides what happens to them, but not the order of goroutines within one moment.
type bubble struct {
	t     *testing.T
	rng   *rand.Rand
	net   *memnet.Network
	ids   map[string]member.Identity
	nodes map[string]*bubbleNode
	begun time.Time
	wg    sync.WaitGroup

	mu sync.Mutex // guards the fields below
	// applied has the first record that a voter had at each log index, as JSON.
	applied map[uint64]string
	// done has the marks of the successful proposals.
	done  []string
	marks int
}

type bubbleNode struct {
	cfg      Config
	port     net.Listener
	listener *transport.Listener
	node     atomic.Pointer[Node] // nil while it is down
	cancel   context.CancelFunc
	ended    chan struct{}
	led      atomic.Uint64
	disk     testDisk
}

const bubblePromise = 300 * time.Millisecond

func newBubble(t *testing.T, seed uint64, dir string) *bubble {
	return newBubbleWithPromise(t, seed, dir, bubblePromise)
}

// newBubbleWithPromise calls prepare before the voters start.
func newBubbleWithPromise(
	t *testing.T, seed uint64, dir string, promise time.Duration, prepare ...func(*bubble),
) *bubble {
	b := &bubble{
		t: t, rng: rand.New(rand.NewPCG(seed, 4)), net: memnet.New(seed), nodes: map[string]*bubbleNode{},
		begun: time.Now(), applied: map[uint64]string{},
	}
	b.ids = votertest.Identities(promise, map[string]string{"a": "a", "b": "b", "w": "w"})
	for _, name := range votertest.Names {
		n := &bubbleNode{}
		rate := 1 + (2*b.rng.Float64()-1)*0.17 // the lease allows for that much
		n.cfg = Config{
			Dir: filepath.Join(dir, name, "raft"), Identity: b.ids[name], Dial: b.net.Dialer(name), Log: votertest.Log(name),
			OnLead:      func(term uint64) { n.led.Store(max(n.led.Load(), term)) },
			Clock:       func() time.Duration { return time.Duration(float64(time.Since(b.begun))*rate) + time.Hour },
			BeforeWrite: n.disk.write,
		}
		b.nodes[name] = n
	}

	for _, change := range prepare {
		change(b)
	}
	for _, name := range votertest.Names {
		b.start(name)
	}
	return b
}

func (b *bubble) start(name string) {
	n := b.nodes[name]
	if n.node.Load() != nil {
		return
	}
	n.port = b.net.Listen(name)
	n.listener = transport.NewListener(n.port, votertest.Log(name))
	n.cfg.Listener = n.listener
	node, err := Open(n.cfg)
	if err != nil {
		b.t.Fatalf("open %s: %v", name, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel, n.ended = cancel, make(chan struct{})
	n.led.Store(0)
	n.node.Store(node)
	go func() {
		defer close(n.ended)
		node.Run(ctx)
	}()
}

// stop kills a voter. If mute, the other ends of its connections don't notice. If notify, its
// deathwatch notifies the others later.
func (b *bubble) stop(name string, mute, notify bool) {
	n := b.nodes[name]
	if n.node.Load() == nil {
		return
	}
	n.node.Store(nil) // look and propose skip it from now on
	b.net.Crash(name, mute)
	n.port.Close()
	n.cancel()
	<-n.ended
	n.listener.Close()
	if term := n.led.Load(); notify && term > 0 {
		late := time.Duration(b.rng.Int64N(int64(3 * bubblePromise)))
		for _, to := range votertest.Names {
			if to == name {
				continue
			}
			b.wg.Go(func() {
				time.Sleep(late)
				p, _ := b.ids[name].PeerByName(to)
				ctx, cancel := context.WithTimeout(context.Background(), time.Second)
				defer cancel()
				_ = transport.NewGroup(transport.Config{Identity: b.ids[name], Dial: b.net.Dialer(name)}).Depart(ctx, p, term)
			})
		}
	}
}

// look checks the invariants.
func (b *bubble) look() error {
	var holder string
	for _, name := range votertest.Names {
		node := b.nodes[name].node.Load()
		if node == nil {
			continue
		}
		if node.LeaseLeft() > 0 {
			if holder != "" {
				return fmt.Errorf("%s and %s have a lease", holder, name)
			}
			holder = name
		}
		r, index := node.Record()
		text, err := json.Marshal(r)
		if err != nil {
			return err
		}
		b.mu.Lock()
		was, known := b.applied[index]
		if !known {
			b.applied[index] = string(text)
		}
		b.mu.Unlock()
		if known && was != string(text) {
			return fmt.Errorf("two records at index %d: %s and, on %s, %s", index, was, name, text)
		}
	}
	return nil
}

// propose makes the current leader change the record, and remembers the successful changes.
func (b *bubble) propose() {
	b.mu.Lock()
	b.marks++
	mark := strconv.Itoa(b.marks)
	b.mu.Unlock()
	for _, name := range []string{"a", "b"} {
		node := b.nodes[name].node.Load()
		if node == nil || !node.Status().Leader {
			continue
		}
		r, _ := node.Record()
		c := record.Command{Kind: record.Pause, Epoch: r.Epoch, By: name, Why: mark}
		switch {
		case !r.Initialized():
			c = record.Command{
				Kind: record.Init, By: "a", Node: "a", ClusterID: "c", SystemID: 7, Members: b.ids["a"].Members(), Why: mark,
			}
		case r.Paused:
			c.Kind = record.Resume
		}
		b.wg.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			defer cancel()
			if node.Propose(ctx, c) == nil {
				b.mu.Lock()
				b.done = append(b.done, mark)
				b.mu.Unlock()
			}
		})
		return
	}
}

// disturb causes one failure.
func (b *bubble) disturb() {
	x := votertest.Names[b.rng.IntN(3)]
	y := votertest.Names[b.rng.IntN(3)]
	switch b.rng.IntN(12) {
	case 0, 1:
		b.stop(x, b.rng.IntN(2) == 0, b.rng.IntN(2) == 0)
	case 2, 3:
		for _, name := range votertest.Names {
			b.start(name)
		}
	case 4:
		b.net.SetCut(x, y, true)
	case 5:
		b.cut(x, y)
	case 6:
		for _, from := range votertest.Names {
			for _, to := range votertest.Names {
				b.net.SetCut(from, to, false)
			}
		}
		b.net.SetMaxDelay([]time.Duration{time.Millisecond, 20 * time.Millisecond, 200 * time.Millisecond}[b.rng.IntN(3)])
	case 7: // a restart that takes no time
		b.stop(x, false, b.rng.IntN(2) == 0)
		b.start(x)
	case 8, 9:
		b.isolate(x)
	case 10: // the data nodes are cut from each other, and the witness forgets what it has promised
		b.heal()
		b.cut("a", "b")
		b.watch(bubblePromise + time.Duration(b.rng.Int64N(int64(bubblePromise))))
		b.stop("w", false, false)
		b.start("w")
	default:
		to := votertest.Names[b.rng.IntN(3)]
		if node := b.nodes[x].node.Load(); node != nil && to != x && node.Status().Leader {
			b.wg.Go(func() {
				ctx, cancel := context.WithTimeout(context.Background(), time.Second)
				defer cancel()
				node.HandOver(ctx, to)
			})
		}
	}
}

func (b *bubble) cut(x, y string) {
	b.net.SetCut(x, y, true)
	b.net.SetCut(y, x, true)
}

func (b *bubble) isolate(x string) {
	for _, y := range votertest.Names {
		if y != x {
			b.cut(x, y)
		}
	}
}

func (b *bubble) heal() {
	for _, from := range votertest.Names {
		b.start(from)
		for _, to := range votertest.Names {
			b.net.SetCut(from, to, false)
		}
	}
	b.net.SetMaxDelay(time.Millisecond)
}

// watch lets d pass, and calls look all the time.
func (b *bubble) watch(d time.Duration) {
	const every = 2 * time.Millisecond
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(every) {
		if err := b.look(); err != nil {
			b.t.Fatalf("after %v: %v", time.Since(b.begun), err)
		}
	}
}

// electedWithin is how long after the end of all failures a data node must lead with a lease: a few
// elections, and the witness's hand-over.
const electedWithin = 20 * bubblePromise

func (b *bubble) run(steps int) {
	for range steps {
		b.disturb()
		b.propose()
		b.watch(time.Duration(b.rng.Int64N(int64(4 * bubblePromise))))
	}
	b.heal()
	healed := time.Now()
	leads := func() *Node {
		for _, name := range []string{"a", "b"} {
			if n := b.nodes[name].node.Load(); n != nil && n.LeaseLeft() > 0 {
				return n
			}
		}
		return nil
	}
	for leads() == nil {
		if time.Since(healed) > electedWithin {
			b.t.Fatalf("no data node leads with a lease %v after all has healed", electedWithin)
		}
		b.watch(10 * time.Millisecond)
	}
	b.t.Logf("elected %v after all has healed", time.Since(healed))
	b.wg.Wait() // each proposal ends within its timeout
	b.watch(time.Second)
	b.wantAll(leads())
	for _, name := range votertest.Names {
		b.stop(name, false, false)
	}
}

// wantAll checks that no successful change is lost.
func (b *bubble) wantAll(n *Node) {
	if n == nil {
		b.t.Fatal("no leader, although all faults are healed")
	}
	r, _ := n.Record()
	have := map[string]bool{}
	for _, e := range r.History {
		have[e.Why] = true
	}
	for _, mark := range b.done {
		if !have[mark] {
			b.t.Errorf("change %s was answered with success and is lost", mark)
		}
	}
	b.t.Logf("%d of %d changes were answered with success, %d log entries", len(b.done), b.marks, len(b.applied))
}

// Three real voters are crashed, cut off, delayed and restarted. Two of them never have a lease at
// the same time, no committed change is lost, and after the failures a data node soon leads.
func TestRealVotersInVirtualTime(t *testing.T) {
	seeds, first := int(testenv.Seeds(8)), uint64(1)
	if s := os.Getenv("BUBBLE_SEED"); s != "" { // replay: the same failures, if not the same order of goroutines
		n, err := strconv.ParseUint(s, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		seeds, first = 1, n
	}
	if s := os.Getenv("BUBBLE_SEEDS"); s != "" {
		n, err := strconv.Atoi(s)
		if err != nil {
			t.Fatal(err)
		}
		seeds = n
	}
	for i := range seeds {
		seed := first + uint64(i)
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			dir := votertest.MemoryDir(t)
			synctest.Test(t, func(t *testing.T) { newBubble(t, seed, dir).run(60) })
		})
	}
}

// A voter that was down for a while gets the missed entries as soon as it responds again, without
// waiting for Raft's backoff.
func TestReplication_ResumesImmediatelyAfterOutage(t *testing.T) {
	dir := votertest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		b := newBubble(t, 1, dir)
		b.watch(10 * bubblePromise)
		b.propose()
		b.watch(time.Second)
		b.isolate("w")
		b.watch(20 * time.Second)
		b.propose()
		b.watch(time.Second)
		b.heal()
		const soon = 4 * bubblePromise
		b.watch(soon)
		_, last := b.nodes["a"].node.Load().Record()
		if _, has := b.nodes["w"].node.Load().Record(); has != last || len(b.done) != 2 {
			t.Errorf("%v after it is back, the witness has the log up to %d, not %d; %d changes were made",
				soon, has, last, len(b.done))
		}
		for _, name := range votertest.Names {
			b.stop(name, false, false)
		}
		b.wg.Wait()
	})
}

// A leader whose offer of leadership failed, because the voter is cut off and lacks an entry, can
// still change the record.
func TestHandOver_FailureDoesNotBlockProposals(t *testing.T) {
	dir := votertest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		b := newBubble(t, 1, dir)
		b.watch(10 * bubblePromise)
		b.propose()
		b.watch(time.Second)
		leader, to := "a", "b"
		if b.nodes["b"].node.Load().Status().Leader {
			leader, to = "b", "a"
		}
		b.isolate(to)
		b.propose()
		b.watch(5 * time.Second)
		for range 2 {
			if err := b.nodes[leader].node.Load().HandOver(t.Context(), to); err == nil {
				t.Error("handed over to a voter that is cut off")
			}
			b.watch(bubblePromise)
		}
		b.propose()
		b.watch(time.Second)
		if len(b.done) != 3 {
			t.Errorf("%d of 3 changes were made", len(b.done))
		}
		for _, name := range votertest.Names {
			b.stop(name, false, false)
		}
		b.wg.Wait()
	})
}

// A voter that comes back in a later term than the leader's, after a candidacy that it lost,
// follows again: the leader learns that term from it, and another election follows.
func TestElection_VoterReturningInLaterTermFollows(t *testing.T) {
	dir := votertest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		b := newBubble(t, 1, dir)
		b.watch(10 * bubblePromise)
		b.propose()
		b.watch(time.Second)
		away := "b"
		if b.nodes["b"].node.Load().Status().Leader {
			away = "a"
		}
		b.isolate(away)
		b.propose()
		b.watch(5 * time.Second)
		b.stop(away, false, false)
		store, err := raftboltdb.NewBoltStore(filepath.Join(b.nodes[away].cfg.Dir, "raft.db"))
		if err != nil {
			t.Fatal(err)
		}
		term, err := store.GetUint64(storage.TermKey)
		if err := errors.Join(err, store.SetUint64(storage.TermKey, term+1), store.Close()); err != nil {
			t.Fatal(err)
		}
		b.heal()
		b.watch(electedWithin)
		_, last := b.nodes["w"].node.Load().Record()
		if _, has := b.nodes[away].node.Load().Record(); has != last {
			t.Errorf("%v after it is back, %s has the log up to %d, not %d", electedWithin, away, has, last)
		}
		for _, name := range votertest.Names {
			b.stop(name, false, false)
		}
		b.wg.Wait()
	})
}

// makeClocksExact is for tests that count elections. Raft's timers don't drift with a voter's clock here, as they
// would on one machine. So they can start an election that a slow clock's promise still forbids.
func (b *bubble) makeClocksExact() {
	for _, n := range b.nodes {
		n.cfg.Clock = func() time.Duration { return time.Since(b.begun) + time.Hour }
	}
}
