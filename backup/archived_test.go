package backup

import (
	"errors"
	"strings"
	"testing"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/envelope"
	"kineshim/backup/overview"
	"kineshim/backup/replay"
	"kineshim/backup/store"
)

// archiveAll does what a bucket's lifecycle rule would do to the present objects.
func (c *cluster) archiveAll() {
	var names []string
	for _, object := range must(c.store.List(c.Context())) {
		names = append(names, object.Name)
	}
	c.store.Archive(names...)
}

func (c *cluster) overview() string {
	var text strings.Builder
	if err := must(overview.Read(c.Context(), c.archive, "")).Write(&text); err != nil {
		c.Fatal(err)
	}
	return text.String()
}

func TestManager_OldArchivedObjectsBlockNothing(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		if err := c.archive.PutMarker(c.Context()); err != nil {
			c.Fatal(err)
		}
		old := c.write()
		c.wait(time.Minute)
		c.archiveAll()
		c.write()
		if err := c.b.manager.Load().run(snapshotRequest, discard{ctx: c.Context()}, true); err != nil {
			c.Fatal(err)
		}

		c.works(1)
		if err := c.verify(); err != nil {
			c.Fatal(err)
		}
		c.healthy()
		if marked, err := c.archive.HasMarker(c.Context()); !marked || err != nil {
			c.Errorf("HasMarker() = %t, %v; want true", marked, err)
		}
		if text := c.overview(); !strings.Contains(text, "(has archived objects)") ||
			strings.Count(text, "(archived)") != 1 {
			c.Errorf("want one archived dump, and a period with archived objects:\n%s", text)
		}

		// A recovery would settle for older data if the object counted as lost.
		began := time.Now()
		_, err := replay.Build(c.Context(), c.archive, replay.Options{Revision: old})
		if !errors.Is(err, store.ErrArchived) || archive.IsLost(err) || time.Since(began) > 0 {
			c.Errorf("Build() = %v after %v, want ErrArchived without retries", err, time.Since(began))
		}
	})
}

func TestManager_ArchivedPartOfTheNewestBackupIsReportedAndReplaced(t *testing.T) {
	for _, kind := range []catalog.Kind{catalog.Snapshot, catalog.Changes, catalog.Config, catalog.Database} {
		t.Run(string(kind), func(t *testing.T) {
			simulate(t, 10*time.Minute, func(c *cluster) {
				c.works(1)
				name := c.list().Of(kind).Latest().Name()
				c.store.Archive(name)

				c.wait(10 * time.Minute)
				c.problems(name + " is archived")
				c.works(0)
				c.wait(reverifyAfter + time.Minute)
				c.healthy()
			})
		})
	}
}

func TestManager_ResumesAfterEverythingWasArchived(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		c.works(1)
		c.a.stop()
		c.b.stop()
		c.archiveAll()
		c.wait(idle)

		if text := c.overview(); !strings.Contains(text, "of them are archived") {
			c.Errorf("the list doesn't mention archived objects:\n%s", text)
		}
		if _, err := c.archive.Probe(c.Context(), "c1"); err != nil {
			c.Errorf("Probe() = %v, want the cluster's own destination to be accepted", err)
		}
		_, otherKey, err := envelope.Generate()
		if err != nil {
			c.Fatal(err)
		}
		other := archive.Archive{Store: c.store, Key: otherKey}
		if _, err := other.Probe(c.Context(), "c2"); !errors.Is(err, store.ErrArchived) {
			c.Errorf("another cluster's Probe() = %v, want ErrArchived", err)
		}

		c.a.start()
		c.b.start()
		c.wait(time.Minute)
		c.works(0)
	})
}
