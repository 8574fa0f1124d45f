package backup

import (
	"testing"
	"time"

	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
)

// awaitYields returns within a minute of that many yields.
func (c *cluster) awaitYields(n int64) {
	c.Helper()
	for range 2 * time.Hour / time.Minute {
		if c.yields.Load() >= n {
			return
		}
		c.wait(time.Minute)
	}
	c.Fatalf("%d dumps have yielded, want %d", c.yields.Load(), n)
}

// expectKeptLocks also requires that a yield is neither an error nor a problem.
func (c *cluster) expectKeptLocks(want bool) {
	c.Helper()
	s := c.healthy()
	if got := Conditions(s).Get(healthcode.BackupDumpBlocking, "").Fails(); got != want || s.GetError() != "" {
		c.Fatalf("after %d yields, the status is %v; want kept locks: %v, and no error", c.yields.Load(), s, want)
	}
}

func TestManager_ScheduledDumpYieldsThreeTimesInARow(t *testing.T) {
	for name, primaryUploads := range map[string]bool{"standby uploads": false, "primary uploads": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, farAway, func(c *cluster) {
				if primaryUploads {
					c.b.stop()
				}
				c.migrating.Store(true)

				for round := range int64(2) {
					before := len(c.list().Dumps("shop"))
					c.version.Add(1)
					c.awaitYields(3*round + 1)
					c.wait(yieldPause / 2)
					if got := c.yields.Load(); got != 3*round+1 {
						c.Fatalf("%d yields: the dump was repeated without a pause", got)
					}
					c.expectKeptLocks(false)

					c.awaitYields(3*round + 3)
					c.wait(2 * time.Minute)
					c.expectKeptLocks(true)

					c.wait(yieldPause)
					c.expectKeptLocks(false)
					if added := len(c.list().Dumps("shop")) - before; added != 1 || c.yields.Load() != 3*round+3 {
						c.Fatalf("%d dumps were stored after %d yields, want 1 after 3 more", added, c.yields.Load())
					}
				}
			}, hourly)
		})
	}
}

func TestManager_RequestedDumpNeverYields(t *testing.T) {
	for _, job := range []pb.RunBackupRequest_Job{pb.RunBackupRequest_SNAPSHOT, pb.RunBackupRequest_VERIFY} {
		t.Run(job.String(), func(t *testing.T) {
			simulate(t, farAway, func(c *cluster) {
				c.migrating.Store(true)
				c.version.Add(1)
				c.awaitYields(1) // so a dump is due
				before := len(c.list().Dumps("shop"))

				control := ControlServer{Manager: c.b.manager.Load()}
				if err := control.Run(&pb.RunBackupRequest{Job: job}, discard{ctx: c.Context()}); err != nil {
					c.Fatal(err)
				}
				if added := len(c.list().Dumps("shop")) - before; added != 1 || c.yields.Load() != 1 {
					c.Fatalf("%d dumps were stored, and %d more have yielded; want 1 and 0", added, c.yields.Load()-1)
				}
			}, hourly)
		})
	}
}
