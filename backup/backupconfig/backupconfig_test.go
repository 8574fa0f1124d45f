package backupconfig

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/config"
)

func TestDescribe_OmitsCopiesOfDatabases(t *testing.T) {
	cfg := config.Node{DataDir: t.TempDir()}
	cfg.Applications.Databases = []config.Application{{Name: "shop", DumpEvery: time.Hour, Copies: []string{"old"}}}
	c := Collector{Current: func() config.Node { return cfg }, k3s: k3sState{at: time.Now()}}

	d, _, err := c.Describe(t.Context())
	section := d.Sections[config.ApplicationsSection]
	if err != nil || strings.Contains(section, "copies") || !strings.Contains(section, "dump_every") {
		t.Errorf("Describe() = %q, %v; want dump_every, and no copies", section, err)
	}
	if len(cfg.Applications.Databases[0].Copies) == 0 {
		t.Error("Describe() has changed the configuration")
	}
}
