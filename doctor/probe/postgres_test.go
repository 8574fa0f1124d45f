package probe

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kineshim/doctor/doctortest"
)

func TestPostgres_FindsDistributionClusters(t *testing.T) {
	etc := t.TempDir()
	for name, content := range map[string]string{
		"16/main/postgresql.conf":   "#port = 1\nport = 5433\t\t# (change requires restart)\n",
		"16/main/start.conf":        "# Automatic startup configuration\n#   auto: as the boot does\n\nauto\n",
		"15/old/postgresql.conf":    "port = 5432\n  port 5434\nlisten_addresses = '*'\n",
		"15/old/start.conf":         "manual # for now\n",
		"14/plain/postgresql.conf":  "listen_addresses = '*'\n",
		"17/quoted/postgresql.conf": "PORT='5435'\r\n",
	} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(etc, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		doctortest.WriteFile(t, filepath.Join(etc, name), content)
	}
	want := []DistributionCluster{
		{"14/plain", filepath.Join(etc, "14/plain/postgresql.conf"), "5432", true},
		{"15/old", filepath.Join(etc, "15/old/postgresql.conf"), "5434", false},
		{"16/main", filepath.Join(etc, "16/main/postgresql.conf"), "5433", true},
		{"17/quoted", filepath.Join(etc, "17/quoted/postgresql.conf"), "5435", true},
	}
	if d := cmp.Diff(want, LocalPostgres{etc}.Distribution()); d != "" {
		t.Error(d)
	}
}
