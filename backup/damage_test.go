package backup

import (
	"io"
	"strings"
	"testing"
	"time"

	"kineshim/backup/catalog"
	"kineshim/internal/config"
	"kineshim/internal/damage"
	pb "kineshim/proto"
)

func TestManager_DamagedCopyNeverBecomesASnapshot(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		for _, n := range []*node{c.a, c.b} {
			n.damage.Store(&damage.Finding{Scope: damage.Files, What: "an invalid page"})
		}
		c.counts()
		c.write()
		c.data.Load().Compact(c.write()) // only a snapshot can continue the backup
		c.wait(idle)
		c.expect(map[string]int{"snapshot": 0})
		if s := c.a.manager.Load().Status(); !strings.Contains(s.String(), "an invalid page") {
			c.Fatalf("the status doesn't say why: %v", s)
		}
		c.b.damage.Store(nil)
		c.wait(maxRetryPause)
		c.works(2)
	})
}

func TestManager_IntactPrimaryTakesOverFromDamagedStandby(t *testing.T) {
	simulate(t, 5*time.Minute, func(c *cluster) {
		c.b.damage.Store(&damage.Finding{Scope: damage.Files, What: "an invalid page"})
		c.wait(6 * time.Minute)
		c.expect(map[string]int{"snapshot": 1, "verified": 1})
		c.healthy()
	})
}

func TestManager_DamagedDatabaseStopsOnlyItsOwnDumps(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		good := c.list().Dumps("shop").Latest()
		c.a.damage.Store(&damage.Finding{
			Scope: damage.Applications, What: "an invalid page", Database: "shop",
		})
		for range 3 { // each is longer than anything is kept
			c.a.stop()
			c.b.stop()
			c.settings.Applications.Databases = []config.Application{{Name: "shop"}, {Name: "blog"}}
			c.wait(8 * 24 * time.Hour)
			c.a.start()
			c.b.start()
			c.works(0)
			c.wait(minOverdue + time.Minute)
			c.problems("shop: prepare the database: it is not dumped on a")
			all := c.list()
			for _, kept := range []catalog.Catalog{all.Dumps("blog"), all.Of(catalog.Snapshot), all.Of(catalog.Verified)} {
				if time.Since(kept.Latest().Time) > time.Hour || all.Dumps("shop").Latest() != good {
					c.Fatalf("the backup has %v", all)
				}
			}
		}
		c.primary.Store(c.b)
		c.wait(time.Minute)
		c.healthy()
	})
}

func TestManager_DamageFoundDuringADumpDiscardsIt(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		c.dumpTakes.Store(int64(time.Minute))
		time.AfterFunc(time.Second, func() { c.a.damage.Store(&damage.Finding{Scope: damage.Applications}) })
		shop := &pb.DumpRequest{Name: "shop"}
		if err := c.a.manager.Load().dumpOwn(c.Context(), shop, io.Discard); damage.In(err).Scope == damage.None {
			c.Fatalf("got %v", err)
		}
	})
}
