package backup

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"kineshim/backup/backuptest"
	"kineshim/backup/catalog"
	"kineshim/backup/replay"
	"kineshim/internal/damage"
	"kineshim/internal/health/healthcode"
	"kineshim/kineshim/snapshot"
)

const rolledBack = string(healthcode.BackupDiverged)

func (c *cluster) stopBoth() {
	c.a.stop()
	c.b.stop()
}

func (c *cluster) startBoth() {
	c.a.create()
	c.b.create()
	c.a.run()
	c.b.run()
}

func (c *cluster) put(key, value string) int64 {
	return c.data.Load().Commit(snapshot.Row{Key: key, Value: []byte(value)})
}

// lostPast is what a rollback has undone.
type lostPast struct {
	data    *backuptest.Data
	history catalog.History
	end     int64
}

// rollBack lets copies of the servers do something and back it up. The cluster is then as if it had
// done that itself, and had been resumed from an earlier image, with its memory.
func (c *cluster) rollBack(do func(*cluster)) lostPast {
	past := &cluster{T: c.T, settings: c.settings, store: c.store, archive: c.archive, calls: map[string]int{}}
	past.a, past.b = &node{c: past, name: "a"}, &node{c: past, name: "b"}
	past.data.Store(c.data.Load().Image())
	past.primary.Store(past.a)
	past.startBoth()
	defer past.stopBoth()
	past.wait(15 * time.Second)
	do(past)
	past.wait(time.Minute)
	end, _ := past.data.Load().Position()
	return lostPast{past.data.Load(), catalog.History(past.b.manager.Load().Status().GetHistory()), end}
}

func (c *cluster) stillHas(p lostPast) {
	c.Helper()
	r, err := replay.Build(c.Context(), c.archive, replay.Options{History: string(p.history)})
	if err != nil {
		c.Fatal(err)
	}
	defer r.Close()
	if r.Header.Revision != p.end || !reflect.DeepEqual(must(backuptest.Rows(c.Context(), &r.Content)), p.data.At(p.end)) {
		c.Fatalf("%s has wrong keys at revision %d; it ended at %d", p.history, r.Header.Revision, p.end)
	}
}

// reach writes up to a revision.
func (c *cluster) reach(revision int64) {
	for c.put("/new", "1") < revision {
	}
}

func (c *cluster) wantHistories(n int) {
	c.Helper()
	if got := c.list().Histories(); len(got) != n {
		c.Fatalf("the histories are %v, want %d", got, n)
	}
}

func createKeys(c *cluster) {
	for i := range 30 {
		c.put(fmt.Sprint("/tried/", i), time.Now().String())
	}
}

func TestManager_RollbackBeginsANewHistory(t *testing.T) {
	for name, then := range map[string]func(c *cluster, end int64){
		"below": func(*cluster, int64) {},
		"equal": (*cluster).reach,
		"above": func(c *cluster, end int64) { c.reach(end + 5) },
		"compacted": func(c *cluster, end int64) {
			c.reach(end + 5)
			c.data.Load().Compact(end + 5)
		},
		"same last write": func(c *cluster, end int64) {
			c.reach(end - 1)
			c.data.Load().Compact(c.put("/last", "1") - 1)
		},
	} {
		for _, memory := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " memory=", memory), func(t *testing.T) {
				simulate(t, farAway, func(c *cluster) {
					lost := c.rollBack(func(c *cluster) {
						createKeys(c)
						c.put("/last", "1")
					})
					if !memory {
						c.stopBoth()
					}
					then(c, lost.end)
					if !memory {
						c.startBoth()
					}
					c.wait(10 * time.Second)
					c.write()
					c.wait(time.Minute)
					c.works(0)
					c.problems(string(lost.history))
					c.stillHas(lost)
					c.wantHistories(2)
					if dump := must(c.list().DumpAt("shop", catalog.Moment{})); dump.History == lost.history {
						c.Fatalf("the newest dump is %s", dump.Name())
					}
				})
			})
		}
	}
}

func TestManager_RollbackAlarmLastsUntilARestore(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		lost := c.rollBack(createKeys)
		objects := c.list()
		for _, pause := range []time.Duration{0, 8 * 24 * time.Hour, 24 * time.Hour, 24 * time.Hour} {
			c.stopBoth()
			c.wait(pause)
			c.startBoth()
			c.wait(time.Minute)
			c.works(0)
			c.primary.Store(c.primary.Load().other())
			c.hold(15*time.Second, rolledBack)
		}
		c.data.Store(backuptest.NewData(2, 1e6))
		c.works(0)
		c.healthy()
		if got := c.list().In(lost.history); !slices.Equal(got, objects) {
			c.Fatalf("the old history was %v, and is %v", objects, got)
		}
	})
}

// Keys that were deleted during a gap look the same as keys that a rollback has lost.
func TestManager_GapWithoutEvidenceKeepsTheOldHistory(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		lost := c.rollBack(createKeys)
		for range 4 {
			c.stopBoth()
			c.wait(time.Hour)
			c.startBoth()
			c.works(0)
		}
		if err := c.verify(); err != nil {
			c.Fatal(err)
		}
		c.healthy()
		c.wantHistories(2)
		c.stillHas(lost)
	})
}

func TestManager_JournalShowsARollbackAfterAnOutage(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		lost := c.rollBack(createKeys)
		c.stopBoth()
		c.setDestination(down)
		c.startBoth()
		c.wait(2 * idle)
		c.setDestination(up)
		c.wait(maxRetryPause)
		c.problems(rolledBack)
		c.stillHas(lost)
	})
}

func TestManager_WhatIsNoRollbackContinuesTheHistory(t *testing.T) {
	lag := func(c *cluster) {
		c.b.stop()
		c.b.stuck.Store(c.data.Load().Image())
		c.works(1)
		c.b.start()
	}
	for name, fault := range map[string]func(*cluster){
		"lagging standby that must upload": func(c *cluster) {
			lag(c)
			c.a.destination.Store(down)
			c.write()
		},
		"stale standby without a primary": func(c *cluster) {
			lag(c)
			c.partitioned.Store(true)
		},
		"damaged primary with a short table": func(c *cluster) {
			c.b.damage.Store(&damage.Finding{Scope: damage.Keys})
			c.partitioned.Store(true)
			lag(c)
			c.primary.Store(c.b)
		},
		"both restart with changes that aren't stored": func(c *cluster) {
			createKeys(c)
			c.works(1)
			c.stopBoth()
			c.data.Load().Commit(snapshot.Row{Key: "/tried/1"})
			createKeys(c)
			createKeys(c)
			c.startBoth()
		},
		"outage with compaction and a failover": func(c *cluster) {
			createKeys(c)
			c.works(1)
			c.setDestination(down)
			c.data.Load().Compact(c.data.Load().Commit(snapshot.Row{Key: "/tried/1"}))
			c.b.restart(idle)
			c.wait(time.Minute)
			c.a.restart(time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, farAway, func(c *cluster) {
				fault(c)
				c.wait(3 * time.Minute)
				c.b.stuck.Store(nil)
				c.b.damage.Store(nil)
				c.heal()
				c.healthy()
				c.wantHistories(1)
			})
		})
	}
}

func TestManager_LostObjectAtAColdStartIsNoRollback(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		c.works(1)
		c.stopBoth()
		name := c.list().Chain().Last().Name()
		c.store.Damage(name, 1)
		c.startBoth()
		c.works(0)
		c.problems(name)
	})
}

func (c *cluster) heal() {
	c.partitioned.Store(false)
	c.setDestination(up)
	c.wait(maxRetryPause)
	c.works(0)
}

func (c *cluster) randomWrites(r *rand.Rand) {
	for range r.IntN(40) {
		key := fmt.Sprint("/random/", r.IntN(8))
		c.put(key, fmt.Sprint(r.Int()))
		if r.IntN(4) == 0 {
			c.data.Load().Commit(snapshot.Row{Key: key})
		}
	}
}

func TestManager_RandomRollbacks(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			simulate(t, farAway, func(c *cluster) {
				r := rand.New(rand.NewPCG(seed, 1))
				var all []lostPast
				for round := range int64(6) {
					if r.IntN(2) == 0 {
						all = append(all, c.rollBack(func(c *cluster) { c.randomPast(r) }))
					}
					c.randomPresent(r, round)
					c.heal()
					if err := c.verify(); err != nil {
						c.Fatal(err)
					}
					for _, lost := range all {
						c.stillHas(lost)
					}
					for _, o := range c.list().Of(catalog.Origin) {
						isParent := func(p lostPast) bool { return p.history == o.Parent() }
						if o.Cause() == catalog.Diverged && !slices.ContainsFunc(all, isParent) {
							c.Fatalf("a false alarm: %s", o.Name())
						}
					}
				}
			})
		})
	}
}

func (c *cluster) randomPast(r *rand.Rand) {
	c.put(fmt.Sprint("/tried/", r.Int()), "1")
	c.randomWrites(r)
	if r.IntN(3) == 0 {
		c.data.Load().Compact(c.write()) // so the history ends with a snapshot
	}
}

func (c *cluster) randomPresent(r *rand.Rand, round int64) {
	boots := r.IntN(2) == 0
	if boots {
		c.stopBoth()
	}
	c.randomWrites(r)
	if r.IntN(3) == 0 {
		c.data.Load().Compact(c.write())
	}
	if boots {
		c.startBoth()
	}
	c.randomFault(r, round)
	c.wait(time.Duration(r.IntN(120)) * time.Second)
}
