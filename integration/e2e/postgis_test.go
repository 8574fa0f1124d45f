package e2e

import (
	"fmt"
	"path/filepath"
	"testing"

	"kineshim/testkit/testenv"
)

// PostGIS's scripts depend on the search path, and change the database's.
func TestPostGIS_SurvivesAnUpgradeAndARestore(t *testing.T) {
	testenv.Long(t, "release-check")
	if found, _ := filepath.Glob("/usr/share/postgresql/*/extension/postgis_tiger_geocoder.control"); found == nil {
		testenv.Lacks(t, "needs Debian's PostGIS")
	}
	r, first, second := startDatabaseCLI(t)
	l := &lifetime{rig: r, t: t}

	first.create("maps --extension postgis,postgis_topology,postgis_tiger_geocoder")
	first.sql("maps", `ALTER DATABASE maps SET search_path = public, own;
		CREATE TABLE places AS SELECT st_point(10, 60) AS p; SELECT topology.CreateTopology('roads')`, "1")
	check := func() {
		t.Helper()
		second.create("maps")
		second.sql("maps", `SELECT st_y(p), name, current_setting('search_path') FROM places, topology.topology`,
			"60|roads|public, own")
	}

	l.run(second.node, fmt.Sprint("postgres upgrade --accept-blocked-updates --to ", targetMajor(t, r)), 0)
	r.waitArmed(t)
	check()

	l.run(second.node, "backup setup --same-disk "+filepath.Join(sharedDir(t), "backup"), 0)
	second.sql("maps", `DELETE FROM places`, "")
	l.run(second.node, "backup restore --yes --database maps", 0)
	check()
}
