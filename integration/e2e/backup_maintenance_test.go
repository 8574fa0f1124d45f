package e2e

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/config"
)

// After each operation, both servers upload in turn. The recovery at the end finds no gap, and every
// write.
func TestBackup_ContinuesThroughMaintenance(t *testing.T) {
	b := startBackedUp(t, config.Backup{To: filepath.Join(sharedDir(t), "nas")}, time.Second)
	for _, operation := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"replace a server", b.replaceStandby},
		{"renew the CA", b.renewAuthority},
		{"upgrade PostgreSQL", b.upgradePostgres},
	} {
		t.Log(operation.name)
		operation.run(t)
		b.waitArmed(t)
		standby := cluster.Other(b.primary(t))
		b.waitStored(t, standby)
		must(t, b.Switchover(t.Context(), standby))
		b.waitArmed(t)
		b.waitStored(t, cluster.Other(standby))
	}
	b.destroyAndRecover(t, rand.New(rand.NewPCG(1, 0)))
}

// replaceStandby gives it an empty disk, so it lacks the backup's settings and key.
func (b *backedUp) replaceStandby(t *testing.T) {
	standby := cluster.Other(b.primary(t))
	must(t, b.KillNode(standby))
	must(t, os.RemoveAll(b.DataDir(standby)))
	b.replace(t, standby, false)
}

func (b *backedUp) renewAuthority(t *testing.T) {
	must(t, prints(b.shimctlCommand(t.Context(), b.primary(t), "certificates", "renew"), 0,
		"has a new certificate authority"))
}

func (b *backedUp) upgradePostgres(t *testing.T) {
	result, err := b.upgrade(t.Context(), cluster.Other(b.primary(t)), targetMajor(t, b.rig), func(string) {})
	must(t, err)
	if !result.GetDone() {
		t.Fatal(result.GetReason())
	}
}
