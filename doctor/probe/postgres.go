package probe

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgexec"
)

// Postgres examines this machine's PostgreSQL installations.
type Postgres interface {
	// Find calls pgexec.FindPrograms.
	Find(ctx context.Context, binDir, dataDir string) (pgexec.Programs, error)
	// Distribution returns the clusters that the distribution runs, as Debian's postgresql-common
	// stores them; none on other systems.
	Distribution() []DistributionCluster
}

// DistributionCluster is a PostgreSQL that doesn't belong to kineshim.
type DistributionCluster struct {
	// Name is VERSION/NAME, and Config its configuration file. Automatic means that it starts at
	// boot.
	Name, Config, Port string
	Automatic          bool
}

// LocalPostgres examines this machine. Etc is the directory in which Debian's postgresql-common
// stores clusters.
type LocalPostgres struct{ Etc string }

// DebianClusters is the usual value of Etc.
const DebianClusters = "/etc/postgresql"

// Find calls pgexec.FindPrograms.
func (LocalPostgres) Find(ctx context.Context, binDir, dataDir string) (pgexec.Programs, error) {
	return pgexec.FindPrograms(ctx, binDir, dataDir)
}

// Raised calls pgconf.FindRaised.
func (LocalPostgres) Raised(ctx context.Context, binDir, dataDir string,
	settings map[string]string) ([]postgres.Raised, error) {
	return pgconf.FindRaised(ctx, binDir, dataDir, settings)
}

var portSetting = regexp.MustCompile(`(?mi)^\s*port\s*=?\s*'?(\d+)`)

// Distribution reads VERSION/NAME/postgresql.conf and start.conf. It skips unreadable files.
func (p LocalPostgres) Distribution() []DistributionCluster {
	confs, _ := filepath.Glob(filepath.Join(p.Etc, "*", "*", "postgresql.conf")) // the pattern is valid
	var all []DistributionCluster
	for _, conf := range confs {
		b, err := os.ReadFile(conf)
		if err != nil {
			continue
		}
		dir := filepath.Dir(conf)
		c := DistributionCluster{Name: filepath.Base(filepath.Dir(dir)) + "/" + filepath.Base(dir),
			Config: conf, Port: "5432"}
		if m := portSetting.FindAllSubmatch(b, -1); m != nil {
			c.Port = string(m[len(m)-1][1]) // the last one counts, as in PostgreSQL
		}
		start, err := os.ReadFile(filepath.Join(dir, "start.conf"))
		c.Automatic = err != nil || startsAtBoot(string(start))
		all = append(all, c)
	}
	return all
}

// startsAtBoot parses a start.conf: auto, manual or disabled, with comments.
func startsAtBoot(conf string) bool {
	for line := range strings.Lines(conf) {
		line, _, _ = strings.Cut(line, "#")
		if word := strings.TrimSpace(line); word != "" {
			return word == "auto"
		}
	}
	return true
}
