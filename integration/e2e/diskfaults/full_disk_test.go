package diskfaults

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
)

// storedByFullDisk is the damaged.json that a full disk has caused in release 0.7.0.
const storedByFullDisk = `{"scope": "keys", "findings": [{"scope": "keys", "check": "table_end",
	"what": "server error: FATAL: could not write init file (SQLSTATE XX000)"}]}`

// After a power cut, the standby boots on a full disk, and the primary stays off.
func TestFullDisk_IsNoDamage(t *testing.T) {
	begin(t, true)
	for name, stored := range map[string]string{"new": "", "stored by 0.7.0": storedByFullDisk} {
		t.Run(name, func(t *testing.T) {
			const standby = cluster.B
			r, leaveFree := smallStandbyRig(t)
			r.cutPower(cluster.A, standby)
			if stored != "" {
				r.must(os.WriteFile(filepath.Join(r.DataDir(standby), "postgres", "damaged.json"), []byte(stored), 0o644))
			}

			// PostgreSQL deletes these caches at its start, which would free the space for new ones.
			caches, err := filepath.Glob(filepath.Join(r.pgdata(standby), "base", "*", "pg_internal.init"))
			r.must(err)
			for _, cache := range caches {
				r.must(os.Remove(cache))
			}
			leaveFree(90_000)

			since := len(r.readLog(standby))
			r.must(r.Start(r.ctx, standby))
			r.until("a session fails for lack of space", func() string {
				if !bytes.Contains(r.readLog(standby)[since:], []byte("could not write init file")) {
					return "not yet"
				}
				return ""
			})
			r.stays(func() string {
				if stored == "" && isDamaged(r.status(standby)) {
					return "the full disk is taken for damage"
				}
				return ""
			})

			leaveFree(500 << 20)
			r.serves(standby)
			r.compare(standby)
			r.reports(standby, cluster.Passing(healthcode.DataDamaged, standby))
			r.reports(standby, cluster.Passing(healthcode.DataRepaired, standby))
		})
	}
}
