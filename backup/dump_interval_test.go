package backup

import (
	"slices"
	"testing"
	"time"

	"kineshim/backup/catalog"
	"kineshim/internal/config"
)

func (c *cluster) setDatabases(all ...config.Application) {
	c.a.stop()
	c.b.stop()
	c.settings.Applications.Databases = all
	c.a.start()
	c.b.start()
}

// keepChanging changes all databases every minute.
func (c *cluster) keepChanging(d time.Duration) {
	for range d / time.Minute {
		c.version.Add(1)
		c.wait(time.Minute)
	}
}

func TestManager_DumpsEachDatabaseAtItsOwnInterval(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		c.setDatabases(config.Application{Name: "shop", DumpEvery: 5 * time.Minute, Copies: []string{"shop_old"}},
			config.Application{Name: "wiki"}, config.Application{Name: "logs", DumpEvery: 4 * time.Hour})
		c.keepChanging(5*time.Hour + 30*time.Minute)
		c.healthy()

		all := c.list()
		if got := all.Databases(); !slices.Equal(got, []string{"logs", "shop", "wiki"}) {
			c.Fatalf("dumped %v", got)
		}
		if wiki, logs := len(all.Dumps("wiki")), len(all.Dumps("logs")); wiki != 6 || logs != 2 {
			c.Errorf("wiki has %d dumps and logs %d, want 6 and 2", wiki, logs)
		}

		// Of about 65 dumps, the last 48 are left, and of the others one for each hour and the verified one.
		shop := all.Dumps("shop").ByTime()
		if len(shop) < 49 || len(shop) > 52 || time.Since(shop[len(shop)-48].Time) > 250*time.Minute {
			c.Errorf("shop has %d dumps: %v", len(shop), shop)
		}
		if dumps, settings := len(all.Of(catalog.Database)), len(all.Of(catalog.Settings)); dumps != settings {
			c.Errorf("%d dumps have %d settings", dumps, settings)
		}
	}, hourly)
}

func TestManager_ReportsADumpThatIsLateForItsInterval(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		c.setDatabases(config.Application{Name: "shop", DumpEvery: 5 * time.Minute})
		c.wait(time.Hour) // without changes, the old dump stays current
		c.healthy()

		c.dumpTakes.Store(int64(time.Hour))
		c.keepChanging(30 * time.Minute)
		c.healthy()
		c.keepChanging(15 * time.Minute)
		c.problems("shop: its dump is late")

		c.dumpTakes.Store(0)
		c.keepChanging(30 * time.Minute)
		c.healthy()
	}, hourly)
}
