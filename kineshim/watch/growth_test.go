package watch

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kineshim/kineshim/membudget"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// After a failover, all watches resume where they were. Those that missed nothing must not scan the
// events of others.
func TestCatchUp_IdleWatchScansNothing(t *testing.T) {
	for name, ring := range map[string]int{"from the ring": 0, "from history": 1} {
		t.Run(name, func(t *testing.T) {
			within(t, Config{RingBytes: ring}, func(r *rig) {
				for i := range 3000 {
					r.hub.Publish([]Commit{r.store.commit(put(fmt.Sprint("busy", i%10), "v"))}, r.store.revision)
				}
				r.store.lookups = 0
				const watches = 500
				for i := range watches {
					r.create(&pb.WatchCreateRequest{Key: fmt.Append(nil, "quiet", i), StartRevision: 2})
				}
				if r.store.lookups != watches || r.store.pages != 0 {
					t.Errorf("%d quiet watches looked %d times for a change, and read %d pages", watches, r.store.lookups,
						r.store.pages)
				}
				r.got()
				r.publish(put("quiet7", "new"))
				r.want("7@3002 3002+quiet7=new")
			})
		})
	}
}

// A watch with few events reads few commits between them.
func TestCatchUp_SkipsUnmatchedCommits(t *testing.T) {
	s := newStore()
	var want []string
	for i := range 50_000 {
		if i%10_000 == 5000 {
			want = append(want, fmt.Sprint(i))
			s.commit(put("rare", fmt.Sprint(i)))
		}
		s.commit(put("busy", "v"))
	}
	within(t, Config{Source: s}, func(r *rig) {
		r.create(&pb.WatchCreateRequest{Key: []byte("rare"), StartRevision: 2})
		if got := r.values(0); lines(got) != lines(want) {
			t.Errorf("got %q, want %q", got, want)
		}
		if most := 2 * len(want); s.pages > most {
			t.Errorf("read %d pages for %d events, want at most %d", s.pages, len(want), most)
		}
	})
}

func TestCatchUp_BacklogDoesNotBlockOthers(t *testing.T) {
	s := newStore()
	for range 50 * pageEvents {
		s.commit(put("busy", "v"))
	}
	s.commit(put("rare", "v"))
	recent := s.revision
	within(t, Config{Source: s}, func(r *rig) {
		s.block = make(chan struct{})
		r.create(&pb.WatchCreateRequest{Key: []byte("busy"), StartRevision: 2})
		r.create(&pb.WatchCreateRequest{Key: []byte("rare"), StartRevision: recent})
		events, pages := 0, 0
		for ; events == 0 && pages < 10; pages++ {
			s.block <- struct{}{}
			for _, w := range r.got() {
				if w.WatchId == 1 {
					events += len(w.Events)
				}
			}
		}
		if events != 1 || pages > 3 {
			t.Errorf("got %d events after %d pages", events, pages)
		}
		close(s.block)
		if got := r.values(0); len(got) == 0 {
			t.Error("the other one gets nothing")
		}
	})
}

func TestProgress_ChecksOnlySubscribers(t *testing.T) {
	within(t, Config{}, func(r *rig) {
		for i := range 20 {
			c := prefix("a", 0)
			c.ProgressNotify = i%10 == 0
			r.create(c)
		}
		for s := range r.hub.streams {
			if len(s.ticking) != 2 {
				t.Errorf("%d watches are checked", len(s.ticking))
			}
		}
	})
}

// More watches want progress than are checked at a time. Each gets one notification, also if some
// are canceled meanwhile.
func TestProgress_ManyWatches(t *testing.T) {
	within(t, Config{}, func(r *rig) {
		r.end()
		r.open(3 * maxTicks)
		const watches = 2*maxTicks + 500
		for range watches {
			c := prefix("a", 0)
			c.ProgressNotify = true
			r.create(c)
		}
		for i := range int64(10) {
			r.cancel(i * 7)
		}
		r.got()
		for range 2 {
			told := map[int64]int{}
			for len(told) == 0 {
				time.Sleep(defaultProgress / 10)
				for _, w := range r.got() {
					told[w.WatchId]++
				}
			}
			if len(told) != watches-10 {
				t.Errorf("%d watches were notified, want %d", len(told), watches-10)
			}
			for id, n := range told {
				if n != 1 {
					t.Errorf("watch %d was notified %d times", id, n)
				}
			}
		}
	})
}

func TestPrevKV_ReadInBatches(t *testing.T) {
	s := newStore()
	s.bare = true
	for i := range 600 {
		s.commit(put(fmt.Sprint("a", i), strings.Repeat("v", i%5)))
	}
	within(t, Config{Source: s, MaxRequestBytes: 20_000}, func(r *rig) {
		c := prefix("a", 0)
		c.PrevKv = true
		r.create(c)
		var ops []op
		for i := range 600 {
			ops = append(ops, del(fmt.Sprint("a", i)))
		}
		r.publish(ops...)
		n := 0
		for _, w := range r.got() {
			for _, e := range w.Events {
				if string(e.PrevKv.GetValue()) != strings.Repeat("v", n%5) {
					t.Fatalf("event %d: %s", n, showEvent(e))
				}
				n++
			}
		}
		if n != 600 || s.fetches > 250 { // the store returns three at a time
			t.Errorf("%d events, %d fetches", n, s.fetches)
		}
	})
}

// One delete can have previous values of any size. They are read in fragments, or not at all.
func TestPrevKV_CommitThatExceedsMemory(t *testing.T) {
	const keys, valueBytes, memory = 50, 100_000, 1 << 20
	for _, fragment := range []bool{true, false} {
		s := newStore()
		s.bare = true
		var deletes []op
		for i := range keys {
			s.commit(put(fmt.Sprint("a", i), strings.Repeat("v", valueBytes)))
			deletes = append(deletes, del(fmt.Sprint("a", i)))
		}
		within(t, Config{Source: s, MaxRequestBytes: memory / 4}, func(r *rig) {
			r.end()
			r.budget = membudget.New(memory, memory, membudget.DefaultStall)
			r.open(1000)
			c := prefix("a", 0)
			c.PrevKv, c.Fragment = true, fragment
			r.create(c)
			r.publish(deletes...)
			if !fragment {
				if err := <-r.result; status.Code(err) != codes.ResourceExhausted || s.fetches > 0 {
					t.Errorf("without fragments: %v, after %d reads", err, s.fetches)
				}
				return
			}
			n := 0
			for _, w := range r.got()[1:] {
				for _, e := range w.Events {
					if n++; len(e.PrevKv.GetValue()) != valueBytes {
						t.Fatalf("event %d lacks its previous value", n)
					}
				}
				if w.Fragment != (n < keys) || w.Header.Revision != s.revision {
					t.Fatalf("after %d events: fragment is %v, revision %d", n, w.Fragment, w.Header.Revision)
				}
			}
			if n != keys {
				t.Errorf("%d events, want %d", n, keys)
			}
		})
	}
}

// Thousands of keys are deleted at once, and that revision is compacted. A watch that starts there
// must not compare each deletion with all others, which would take minutes.
func TestCatchUp_LargeCommitAtCompactedRevision(t *testing.T) {
	c := Commit{Revision: 7}
	for i := range 50_000 {
		c.Events = append(c.Events, Event{Deleted: true, Kv: &mvccpb.KeyValue{Key: fmt.Appendf(nil, "key-%06d", i),
			ModRevision: 7}})
	}
	entries := newCommit(c).entries
	began := time.Now()
	kept := settled(entries)
	if took := time.Since(began); len(kept) != len(entries) || took > 20*time.Second {
		t.Errorf("%d of %d events, after %v", len(kept), len(entries), took)
	}
}
