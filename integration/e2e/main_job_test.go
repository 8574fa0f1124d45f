package e2e

import (
	"path/filepath"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/config"
)

// This is the one cluster of make test, which selects the test by its name.
func TestMainJob_FailoverSwitchoverBackupRestore(t *testing.T) {
	b := startBackedUp(t, config.Backup{To: filepath.Join(sharedDir(t), "backup")}, time.Second)
	l := b.startLoad(t)

	first := b.primary(t)
	must(t, b.KillNode(first))
	l.waitPrimaryIs(t, cluster.Other(first))

	b.start(t, first)
	b.waitArmed(t)
	must(t, b.Switchover(t.Context(), first))
	l.waitPrimaryIs(t, first)
	l.finish(t)

	b.waitStored(t, cluster.Other(b.primary(t)))
	b.restoreEarlierMoment(t)
	b.verify(t)
}
