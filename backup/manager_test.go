package backup

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/backup/backuptest"
	"kineshim/backup/catalog"
	"kineshim/internal/config"
	"kineshim/internal/timers"
	"kineshim/kineshim/snapshot"
)

const (
	farAway = 15 * time.Hour
	// idle is long enough for Kubernetes to compact what isn't stored.
	idle = 15 * time.Minute
)

func TestManager_StoresEachChangeWithinTheInterval(t *testing.T) {
	for _, interval := range []time.Duration{time.Second, time.Minute} {
		t.Run(interval.String(), func(t *testing.T) {
			simulate(t, farAway, func(c *cluster) {
				for i := range time.Duration(5) {
					c.wait(i * 130 * time.Millisecond)
					before := time.Now().Add(-time.Millisecond)
					revision := c.write()
					c.wait(interval / 3)
					if age := time.Duration(c.b.manager.Load().Status().GetUnstoredMs()) * time.Millisecond; age == 0 ||
						age > interval/3 || age < interval/3-time.Second {
						c.Fatalf("after %v, the change's age is %v", interval/3, age)
					}
					c.wait(interval * 2 / 3)
					if r := c.restores(catalog.Moment{}, revision); r.Leases[0].TTL != leaseTTL {
						c.Fatalf("leases %v", r.Leases)
					}
					if got := c.restores(catalog.Moment{Time: before}, 0).Header.Revision; got >= revision {
						c.Fatalf("the moment before revision %d has %d", revision, got)
					}
				}
				c.expect(map[string]int{"changes": 5, "recent": 5, "snapshot": 0, "list": 0})
			}, func(b *config.Backup) { b.Interval = interval })
		})
	}
}

func TestManager_IdleDayAndNight(t *testing.T) {
	simulate(t, 3*time.Hour, func(c *cluster) {
		c.wait(2*time.Hour + 59*time.Minute) // the primary writes and deletes a test object each hour
		if calls := c.counts(); len(calls) > 1 || calls["probe"] != 2*2 || c.healthy().GetUnstoredMs() != 0 {
			c.Fatalf("while idle: %v, %v", calls, c.healthy())
		}
		c.b.restart(time.Second)
		c.wait(idle)
		c.expect(map[string]int{"snapshot": 1, "verified": 1})
		c.works(1)
	})
}

func TestManager_NightVerifiesTakesSnapshotAndExpires(t *testing.T) {
	simulate(t, 2*time.Hour+5*time.Minute, func(c *cluster) {
		first := c.list().Chain()[0]
		if err := c.b.manager.Load().run(snapshotRequest, discard{ctx: c.Context()}, true); err != nil {
			c.Fatal(err)
		}
		c.counts()
		for range 13 {
			c.works(1)
			c.wait(9 * time.Minute)
		}
		c.expect(map[string]int{"list": 2, "verified": 1, "snapshot": 1, "config": 1, "database": 0})
		if all := c.list(); slices.Contains(all, first) || len(all.Of(catalog.Verified)) != 1 {
			c.Fatalf("not expired: %v", all)
		}
		c.restores(catalog.Moment{Time: time.Now().Add(-time.Hour)}, 0)
		c.healthy()
	})
}

func TestManager_ChangeBeforeSnapshotIsStoredToo(t *testing.T) {
	simulate(t, 10*time.Minute, func(c *cluster) {
		c.works(1)
		revision := c.write()
		c.wait(2 * time.Second)
		m := c.b.manager.Load()
		m.mu.Lock()
		s := m.session
		m.mu.Unlock()
		c.write()
		must(s.snapshot(c.Context()))
		c.wait(time.Minute)
		c.restores(catalog.Moment{Revision: revision}, revision)
	})
}

func TestManager_HandoverAfterIdlingLeavesNoGap(t *testing.T) {
	for name, fault := range map[string]func(*cluster){
		"standby restarts at once": func(c *cluster) { c.b.restart(0) },
		"standby restarts":         func(c *cluster) { c.b.restart(21 * time.Second) },
		"standby is down for long": func(c *cluster) { c.b.restart(idle) },
		"failover":                 func(c *cluster) { c.a.restart(21 * time.Second) },
		"primary restarts at once": func(c *cluster) { c.a.restart(0) },
		"switchover":               func(c *cluster) { c.primary.Store(c.b) },
		"rolling upgrade": func(c *cluster) {
			c.b.restart(time.Second)
			c.wait(15 * time.Second)
			c.a.restart(time.Second)
		},
		"partition": func(c *cluster) {
			c.partitioned.Store(true)
			c.works(1)
			c.wait(idle)
			c.partitioned.Store(false)
		},
		"restart after an outage": func(c *cluster) {
			c.setDestination(down)
			c.write()
			c.wait(2 * time.Minute)
			c.a.destination.Store(down)
			c.b.destination.Store(up)
			c.wait(time.Minute)
			c.a.destination.Store(up)
			c.wait(idle)
			c.b.restart(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, farAway, func(c *cluster) {
				c.wait(idle)
				fault(c)
				c.hold(15 * time.Second)
				c.works(1)
				if calls := c.counts(); calls["snapshot"] > 0 || calls["config"] > 5 {
					c.Fatalf("calls %v", calls)
				}
				c.wait(idle)
				c.works(1)
				c.expect(map[string]int{"list": 0, "changes": 1, "snapshot": 0})
				if s := c.healthy(); s.GetUploader() != c.primary.Load().other().name || s.GetError() != "" {
					c.Fatalf("status %v", s)
				}
			})
		})
	}
}

func TestManager_DestinationOutage(t *testing.T) {
	for name, state := range map[string]int32{"down": down, "hanging": hanging, "read-only": readOnly} {
		t.Run(name, func(t *testing.T) {
			simulate(t, farAway, func(c *cluster) {
				c.wait(idle)
				c.setDestination(state)
				c.write()
				c.hold(minOverdue - 5*time.Second)
				c.wait(10 * time.Second)
				c.hold(time.Minute, "backup_behind")
				c.b.restart(5 * time.Second)
				c.wait(3 * time.Second)
				c.hold(time.Minute, "backup_behind")
				c.wait(idle)
				s := c.problems("backup_behind")
				if s.GetUnstoredMs() < (minOverdue+idle).Milliseconds() || s.GetError() == "" {
					c.Fatalf("status %v", s)
				}
				if calls := c.counts(); calls["list"] > 200 {
					c.Fatalf("calls %v", calls)
				}
				c.setDestination(up)
				c.wait(maxRetryPause)
				c.hold(time.Minute)
				c.works(1)
			})
		})
	}
}

func TestManager_RequestWaitsForUnreadableChanges(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		for _, period := range []time.Duration{time.Millisecond, time.Second, 2 * lagTimeout, flushPatience - time.Second} {
			c.data.Load().FailChanges(period)
			revision := c.write()
			if err := c.verify(); err != nil {
				c.Fatalf("unreadable for %v: %v", period, err)
			}
			c.restores(catalog.Moment{}, revision)
			c.wait(time.Minute)
			c.healthy()
		}
		c.data.Load().FailChanges(time.Hour)
		c.write()
		began := time.Now()
		err := c.verify()
		if took := time.Since(began); !strings.Contains(fmt.Sprint(err), "behind") || took > flushPatience+time.Second {
			c.Fatalf("after %v: %v", took, err)
		}
	})
}

func TestManager_DestinationFailsForOneNode(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		c.b.destination.Store(down)
		c.works(1)
		c.hold(minOverdue - time.Minute)
		c.wait(2 * time.Minute)
		c.hold(time.Minute, "backup_one_server {Server:b")
		c.wait(time.Hour)
		c.works(1)
		if calls := c.counts(); calls["list"] > 20 || calls["snapshot"] > 0 {
			c.Fatalf("calls %v", calls)
		}
		c.b.destination.Store(up)
		c.a.stop() // b must not wait for its next attempt
		c.primary.Store(c.b)
		c.works(1)
		c.healthy()
		c.a.start()
	})
}

func TestManager_SnapshotAfterLostChanges(t *testing.T) {
	for name, fault := range map[string]func(*cluster){
		"journal overflow": func(c *cluster) {
			c.setDestination(down)
			value := make([]byte, 1<<20)
			for range 12 {
				c.data.Load().Commit(snapshot.Row{Key: "large", Value: value})
				c.wait(time.Second)
			}
			c.data.Load().Commit(snapshot.Row{Key: "large"})
			c.wait(idle)
			c.problems("backup_behind")
			for _, n := range []*node{c.a, c.b} {
				m := n.manager.Load()
				m.mu.Lock()
				b, _ := m.job.journal.Batch()
				m.mu.Unlock()
				if size := len(slices.Concat(b.Data...)); size > 11<<20 {
					c.Fatalf("the journal has %d bytes", size)
				}
			}
			c.setDestination(up)
			c.wait(maxRetryPause)
		},
		"compaction overtakes": func(c *cluster) {
			c.write()
			c.data.Load().Compact(c.write())
		},
		"both restart": func(c *cluster) {
			c.wait(idle)
			c.a.stop()
			c.b.restart(time.Minute)
			c.a.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, farAway, func(c *cluster) {
				fault(c)
				c.works(2)
				c.works(2)
				// During an outage both nodes become uploaders, so each may begin a snapshot when it
				// ends (invariant 1 in DESIGN.md).
				most := 1
				if name == "journal overflow" {
					most = 2
				}
				if calls := c.counts(); calls["snapshot"] < 1 || calls["snapshot"] > most {
					c.Fatalf("calls %v, want 1 to %d snapshots", calls, most)
				}
				c.healthy()
			})
		})
	}
}

func TestManager_NewHistory(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		c.works(1)
		old := c.list().Where(func(e catalog.Entry) bool { return e.Kind != catalog.Verified })
		c.data.Store(backuptest.NewData(2, 1000))
		c.works(0)
		c.expect(map[string]int{"origin": 1, "snapshot": 1, "config": 1, "verified": 1})
		if o := c.list().Of(catalog.Origin)[0]; o.Parent() != old[0].History || o.Through != old.End(o.Parent()) {
			c.Fatalf("the origin is %s", o.Name())
		}
		if got := c.list().In(old[0].History); !slices.Equal(got, old) {
			c.Fatalf("the old history was %v, and is %v", old, got)
		}
		c.healthy()
	})
}

func TestManager_MergesSmallObjects(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		var revisions []int64
		for range mergeCount + 3 {
			revisions = append(revisions, c.write())
			c.wait(time.Minute)
		}
		c.expect(map[string]int{"delete": mergeCount, "list": 0})
		if got := c.list().Of(catalog.Changes); len(got) != 4 {
			c.Fatalf("changes %v", got)
		}
		c.restores(catalog.Moment{Revision: revisions[10]}, revisions[10])
		c.works(1)
	})
}

func TestManager_FindsAndRepairsLostObjects(t *testing.T) {
	for name, choose := range map[string]func(catalog.Catalog) catalog.Entry{
		"snapshot":      func(c catalog.Catalog) catalog.Entry { return c.Chain()[0] },
		"first changes": func(c catalog.Catalog) catalog.Entry { return c.Chain()[1] },
		"config":        func(c catalog.Catalog) catalog.Entry { return c.Of(catalog.Config).Latest() },
		"dump":          func(c catalog.Catalog) catalog.Entry { return c.Dumps("shop").Latest() },
	} {
		for _, missing := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " missing=", missing), func(t *testing.T) {
				simulate(t, farAway, func(c *cluster) {
					if err := c.b.manager.Load().run(snapshotRequest, discard{ctx: c.Context()}, true); err != nil {
						c.Fatal(err)
					}
					c.works(1)
					c.works(1)
					lost := choose(c.list()).Name()
					if c.store.Damage(lost, 1); missing {
						c.store.Set(lost, nil)
					}
					if err := c.verify(); !strings.Contains(fmt.Sprint(err), lost) {
						c.Fatalf("without %s: %v", lost, err)
					}
					c.works(0)
					c.problems(lost)
					if err := c.verify(); err != nil {
						c.Fatal(err)
					}
					c.wait(3 * time.Second)
					c.healthy()
				})
			})
		}
	}
}

func TestManager_ReportsObjectsLostBeforeHandover(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		c.works(1)
		c.store.Set(c.list().Chain().Last().Name(), nil)
		c.primary.Store(c.b)
		c.works(1)
		c.problems("missing")
		c.wait(reverifyAfter)
		c.healthy()
	})
}

func TestManager_ProblemsSurviveHandovers(t *testing.T) {
	simulate(t, 5*time.Minute, func(c *cluster) {
		c.store.Damage(c.list().Chain()[0].Name(), 1)
		c.broken.Store(true)
		c.version.Add(1)
		c.wait(minOverdue + 7*time.Minute)
		all := []string{"damaged", "lacks the token", "backup_dump_failing"}
		c.problems(all...)
		c.primary.Store(c.b)
		c.hold(time.Minute, all...)
		c.a.stop()
		c.hold(time.Minute, all...)
		c.broken.Store(false)
		c.a.start()
		c.wait(reverifyAfter)
		c.healthy()
	}, func(b *config.Backup) { b.DatabasesEvery = time.Minute })
}

func TestManager_VerificationOverdue(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		c.a.stop()
		c.b.stop()
		c.wait(verificationOverdue)
		c.setDestination(readOnly)
		c.a.start()
		c.b.start()
		c.hold(minOverdue - time.Minute)
		c.wait(2 * time.Minute)
		c.problems("backup_behind", "backup_unverified")
		c.setDestination(up)
		c.wait(maxRetryPause)
		c.healthy()
	})
}

func TestManager_RandomFaults(t *testing.T) {
	for seed := range uint64(1) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			simulate(t, time.Hour, func(c *cluster) {
				r := rand.New(rand.NewPCG(seed, 0))
				for round := range int64(10) {
					for range 1 + r.IntN(4) {
						c.randomFault(r, round)
						c.wait(time.Duration(r.ExpFloat64()*float64(time.Minute)) / time.Duration(1+29*r.IntN(2)))
					}
					c.partitioned.Store(false)
					c.setDestination(up)
					c.wait(maxRetryPause)
					c.works(0)
				}
				c.wait(maxSparePause)
				c.counts()
				c.works(0)
				c.expect(map[string]int{"list": 0, "snapshot": 0})
				c.healthy()
			})
		})
	}
}

func (c *cluster) randomFault(r *rand.Rand, round int64) {
	n := []*node{c.a, c.b}[r.IntN(2)]
	fault := r.IntN(9)
	c.Logf("%s: round %d, fault %d, node %s", time.Now().Format(time.TimeOnly), round, fault, n.name)
	switch revision := c.write(); fault {
	case 0, 1:
		n.restart(time.Duration(r.IntN(2)*r.IntN(100)) * time.Second)
	case 2:
		c.primary.Store(n)
	case 3, 4:
		n.destination.Store(1 + r.Int32N(3))
	case 5:
		c.setDestination(1 + r.Int32N(3))
	case 6:
		c.partitioned.Store(true)
	case 7:
		c.data.Load().Compact(revision)
	case 8:
		c.data.Store(backuptest.NewData(revision, revision+1000))
		c.write()
	}
}

// Each of two kubelets reports its Node's status every five minutes, which is no routine change.
func TestBackupCost_IdleDay(t *testing.T) {
	if os.Getenv("KINESHIM_COST") != "1" {
		t.Skip("a measurement: run make backup-test COST=1")
	}
	simulate(t, farAway, func(c *cluster) {
		const every = 150 * time.Second
		for day := range 2 { // nothing expires on the first
			c.counts()
			for range 24 * time.Hour / every {
				c.write()
				c.wait(every)
			}
			c.Logf("requests on day %d: %v", day+1, c.counts())
		}
		c.healthy()
	})
}

func TestManager_NewHistoryIsBackedUpSoonAfterTheNextTick(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		c.data.Store(backuptest.NewData(2, 1000))
		c.write()
		c.wait(maxTick + 5*timers.Every)
		c.expect(map[string]int{"snapshot": 1})
	})
}
