package doctor

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"

	"kineshim/cmd/shimctl/doctor/finding"
	"kineshim/failover/postgres"
)

// systemUpgrades finds out how operating system upgrades have affected the running PostgreSQL.
type systemUpgrades interface {
	// Replaced returns program files and libraries that the server still runs although they have
	// been replaced.
	Replaced(pgdata string) []string
	// StaleCollations calls pgmonitor.FindStaleCollations with the password from the node's data
	// directory.
	StaleCollations(ctx context.Context, dataDir, socketDir string, port int) ([]postgres.StaleCollation, error)
}

func (n *node) evaluateUpgrades(ctx context.Context, f *finding.Group, u systemUpgrades) {
	if files := u.Replaced(filepath.Join(n.cfg.DataDir, "pgdata")); len(files) > 0 {
		f.Warn("systemctl restart kineshim, the standby first; a primary hands over before it stops",
			"an upgrade has replaced %s: PostgreSQL uses the old files, without their fixes, until it restarts",
			strings.Join(files, ", "))
	}
	_, text, _ := net.SplitHostPort(n.self.postgres)
	port, err := strconv.Atoi(text)
	if err != nil {
		return
	}
	// PostgreSQL may not be running, and only root can connect
	stale, _ := u.StaleCollations(ctx, n.cfg.DataDir, n.cfg.Postgres.SocketDir, port)
	for _, c := range stale {
		do := []string{
			"first install the same operating system release on both nodes, because their libraries determine the sort order. " +
				"shimctl doctor on " + n.other() + " shows its state",
			"then, on the primary, with the password \"superuser\" of " + filepath.Join(n.cfg.DataDir, "secrets.json"),
			fmt.Sprintf("  psql -h %s -p %d -U %s %s", n.cfg.Postgres.SocketDir, port, postgres.Superuser, c.Database),
		}
		for _, sql := range c.Remedy() {
			do = append(do, "  "+sql)
		}
		f.Warn(strings.Join(do, "\n"), "%s: %d indexes have a different sort order, so searches may miss rows, "+
			"and unique indexes may accept duplicates", c, len(c.Indexes))
	}
}
