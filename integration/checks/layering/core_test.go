package layering

import (
	"slices"
	"testing"
)

// core are the folders that store the keys and fail over.
var core = []string{
	"kineshim", "failover", "postgres", "raftwitness",
	"internal/record", "internal/serving", "internal/damage", "internal/pki",
}

// optional are the folders without which a cluster works. Some are within a core folder.
var optional = []string{
	"backup", "databases", "doctor", "k3s", "restarts", "status", "vip", "volumes", "workloads",
	"postgres/pgproxy", "kineshim/kine",
	"kineshim/snapshot/opener", "kineshim/snapshot/kinedb", "kineshim/snapshot/etcdlive", "kineshim/snapshot/etcdwal",
	"kineshim/snapshot/sqlitewal", "kineshim/snapshot/transfer", "kineshim/snapshot/unpack",
}

func TestCore_LinksNoOptionalPart(t *testing.T) {
	listPackages(t, "Deps", optional...) // fails if a folder is gone

	for pkg, deps := range listPackages(t, "Deps", core...) {
		isFixture := slices.Contains(deps, "testing")
		if isFixture || isWithin(pkg, optional...) {
			continue
		}
		for _, dep := range deps {
			if isWithin(dep, optional...) {
				t.Errorf("%s is core, but links the optional %s: connect them in node/ or cmd/", pkg, dep)
			}
		}
	}
}
