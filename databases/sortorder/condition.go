package sortorder

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/damage"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/postgres"
	"kineshim/postgres/collations"
)

// Condition returns the result of the check CollationChanged. It doesn't block.
func (k *Keeper) Condition() health.Condition {
	node, names := k.cfg.Node, k.cfg.Databases()
	k.mu.Lock()
	defer k.mu.Unlock()

	c := health.Fail(healthcode.CollationChanged, node, nil).Say("Applications' indexes don't match the sort order on %s.", node)
	otherwise := health.Pass(healthcode.CollationChanged, node)
	for _, name := range names {
		switch d := k.databases[name]; {
		case d == nil || d.searched == period{}:
			otherwise = health.Unsure(healthcode.CollationChanged, node, nil)
		case len(d.outdated) > 0:
			effect, remedy := d.explain(node)
			c = c.Because(node + ": database " + name + ": " + effect).Do(remedy)
		case d.searchErr != nil:
			why := fmt.Sprintf("The search for outdated indexes in database %s failed: %v", name, d.searchErr)
			otherwise = health.Unsure(healthcode.CollationChanged, node, nil).Say("%s", why)
		}
	}

	if len(c.Details) == 0 {
		return otherwise
	}
	if len(c.Remedy) == 0 {
		return c.Wait("wait: the indexes are being rebuilt",
			"a large index takes a long time. If the progress doesn't change, check the primary's disk and load",
			strings.Join(c.Details, "\n"))
	}
	return c
}

// failure returns why the outdated indexes are in use; nil if a rebuild is making progress.
func (d *database) failure() error {
	if d.held {
		return nil
	}
	return cmp.Or(d.searchErr, d.rebuildErr)
}

// explain says what the outdated indexes mean for the application, and what to do. The remedy is "" if
// waiting is enough.
func (d *database) explain(node string) (effect, remedy string) {
	if d.searched.epoch == 0 {
		if primaryIsRebuilding(d.outdated) {
			return "the primary has not finished rebuilding them", ""
		}
		return "if " + node + " takes over, it must rebuild them",
			"install the same OS release on both servers. The primary rebuilds the indexes automatically"
	}

	if err := d.failure(); err != nil {
		return "queries may miss rows, because the rebuild has failed: " + err.Error(),
			remedyFor(err, node) + ". The rebuild is repeated automatically"
	}

	effect = "queries may miss rows"
	if d.held {
		effect = "sessions are refused"
	}
	return fmt.Sprintf("%s until the rebuild ends (%s)", effect, cmp.Or(d.progress, "waiting to start")), ""
}

func primaryIsRebuilding(outdated []collations.Mismatch) bool {
	return !slices.ContainsFunc(outdated, func(m collations.Mismatch) bool {
		return m.Recorded != collations.Mixed && m.Recorded != m.Served()
	})
}

func remedyFor(err error, node string) string {
	if known, ok := errors.AsType[damage.Unverifiable](err); ok {
		return known.Remedy
	}
	if errors.Is(err, postgres.ErrNoRoom) {
		return "free disk space on " + node
	}
	return "fix the cause of that error"
}
