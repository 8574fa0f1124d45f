package doctor

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"kineshim/cmd/shimctl/doctor/finding"
	"kineshim/failover/postgres"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/proto"
)

// systemUpgrades finds out how operating system upgrades have affected the running PostgreSQL.
type systemUpgrades interface {
	// StaleCollations calls pgmonitor.FindStaleCollations with the password from the node's data
	// directory.
	StaleCollations(ctx context.Context, dataDir, socketDir string, port int) ([]postgres.StaleCollation, error)
}

// isRestart selects the conditions that belong to postgresCheck, where programs expect replaced files.
func isRestart(c health.Condition) bool { return c.Code == health.RestartNeeded }

// evaluateRestarts reports the restarts that the running kineshim asks for.
func (n *node) evaluateRestarts(f *finding.Group) {
	addConditions(f, proto.ReportOf(n.status.GetConditions()).Where(isRestart))
}

func (n *node) evaluateUpgrades(ctx context.Context, f *finding.Group, u systemUpgrades) {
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
			n.psqlSteps(c, port),
		}
		for _, sql := range c.Remedy() {
			do = append(do, "  "+sql)
		}
		f.Warn(strings.Join(do, "\n"), "%s: %d indexes have a different sort order, so searches may miss rows, "+
			"and unique indexes may accept duplicates", c, len(c.Indexes))
	}
}

// psqlSteps returns how to open a session that may run the collation's remedy.
func (n *node) psqlSteps(c postgres.StaleCollation, port int) string {
	configured := slices.ContainsFunc(n.cfg.Applications.Databases, func(d config.Application) bool {
		return d.Name == c.Database
	})
	if configured && c.OwnerCanFix {
		return "then, on the primary\n  sudo shimctl database psql " + c.Database
	}

	return fmt.Sprintf("then, on the primary, with the password \"superuser\" of %s\n  psql -h %s -p %d -U %s %s",
		filepath.Join(n.cfg.DataDir, "secrets.json"), n.cfg.Postgres.SocketDir, port, postgres.Superuser, c.Database)
}
