package backup

import (
	"io"
	"strings"
	"testing"

	"kineshim/internal/damage"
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

func TestManager_DamagedDatabaseIsNotDumped(t *testing.T) {
	simulate(t, farAway, func(c *cluster) {
		c.a.damage.Store(&damage.Finding{Scope: damage.Applications, What: "an invalid page"})
		if err := c.a.manager.Load().dumpOwn(c.Context(), "shop", io.Discard); damage.In(err).Scope == damage.None {
			c.Fatalf("got %v", err)
		}
	})
}
