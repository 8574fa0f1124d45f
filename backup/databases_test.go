package backup

import (
	"strings"
	"testing"
	"time"

	"kineshim/backup/catalog"
	"kineshim/internal/config"
	pb "kineshim/proto"
)

func hourly(b *config.Backup) { b.DatabasesEvery = config.DefaultDatabasesEvery }

func TestManager_DumpsWhatHasChangedWithinItsShareOfTime(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		c.wait(90 * time.Minute)
		c.expect(map[string]int{"database": 0})
		if at, _ := time.Parse(time.RFC3339, c.healthy().GetDumps()[0].GetCurrentAt()); time.Since(at) > time.Hour {
			c.Fatalf("the unchanged dump counts as current at %v", at)
		}
		c.dumpTakes.Store(int64(7 * time.Minute)) // so the next one is due after 140 minutes
		for range 150 {
			c.version.Add(1)
			c.wait(time.Minute)
		}
		c.expect(map[string]int{"database": 1, "settings": 1})
	}, hourly)
}

func TestManager_DumpThatDoesNotLoadIsItsOwnProblem(t *testing.T) {
	simulate(t, time.Hour, func(c *cluster) {
		good := c.list().Dumps("shop").Latest()
		c.tried.Store(&pb.RestoreDatabaseResponse{Skipped: []string{"CREATE INDEX plain"}})
		c.version.Add(1)
		c.wait(time.Hour + time.Minute)
		if err := c.verify(); err == nil || !strings.Contains(err.Error(), "CREATE INDEX plain") {
			c.Fatalf("the verification: %v", err)
		}
		c.b.restart(time.Minute)
		c.wait(time.Minute)
		s := c.problems("Database:shop")
		if verified, _ := time.Parse(time.RFC3339, s.GetVerified()); time.Since(verified) > 5*time.Minute ||
			c.list().LastLoaded("shop", catalog.RowsLoad).Time.Before(good.Time) {
			c.Fatalf("the keys were verified at %v; the dumps are %v", verified, c.list().Dumps("shop"))
		}
		c.tried.Store(nil)
		c.version.Add(1)
		c.wait(time.Hour + time.Minute)
		c.healthy()
	}, hourly)
}

func TestManager_DumpsOnlyTheRequestedDatabase(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		for name, dumps := range map[string]int{"shop": 1, "wiki": 0} {
			request := &pb.RunBackupRequest{Job: pb.RunBackupRequest_SNAPSHOT, Database: name}
			if err := c.b.manager.Load().run(request, discard{ctx: c.Context()}, true); err != nil {
				c.Fatalf("dump %s: %v", name, err)
			}
			c.expect(map[string]int{"database": dumps, "snapshot": 0})
		}
	})
}

func TestManager_NodeThatDoesNotUploadProvesThatItCould(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		c.a.destination.Store(readOnly)
		c.wait(probeEvery + minOverdue + time.Minute)
		c.problems("refused")
		c.a.destination.Store(up)
		c.wait(2 * probeRetry)
		c.healthy()
	})
}

func TestManager_FullDestinationFreesItself(t *testing.T) {
	simulate(t, time.Hour, func(c *cluster) {
		for range 4 {
			c.a.stop()
			c.b.stop()
			c.wait(24 * time.Hour)
			c.a.start()
			c.b.start()
			c.works(0)
			c.wait(time.Minute)
		}
		c.capacity.Store(int64(len(c.list())))
		revision := c.write()
		c.wait(minOverdue + 2*time.Minute)
		c.problems("full")
		c.a.stop()
		c.b.stop()
		c.settings.Backup.Keep = config.Keep{Hours: 1, Days: 1, Weeks: 1}
		c.a.start()
		c.b.start()
		c.wait(5 * time.Minute)
		c.restores(catalog.Moment{}, revision)
		c.healthy()
	}, func(b *config.Backup) { b.Keep.Days, b.Keep.Hours = 14, 24 })
}
