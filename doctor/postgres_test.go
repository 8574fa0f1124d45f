package doctor

import (
	"context"
	"errors"
	"io/fs"
	"testing"
	"time"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/finding"
	"kineshim/doctor/probe"
	"kineshim/postgres"
	"kineshim/postgres/pgexec"
)

type fakePostgres struct {
	found    pgexec.Programs
	err      error
	clusters []probe.DistributionCluster
}

func (p fakePostgres) Find(context.Context, string, string) (pgexec.Programs, error) {
	return p.found, p.err
}
func (p fakePostgres) Distribution() []probe.DistributionCluster { return p.clusters }

func TestPostgres_Compatibility(t *testing.T) {
	const user, unknown = "ok PostgreSQL runs as kineshim, kineshim's own user",
		"skip the PostgreSQL version of b is unknown: it must be 16 too"
	p16 := pgexec.Programs{Dir: "/usr/lib/postgresql/16/bin", Major: 16}
	for name, tc := range map[string]struct {
		more  string
		pg    fakePostgres
		spoil func(*node)
		want  []string
	}{
		"new": {pg: fakePostgres{found: p16},
			want: []string{"ok PostgreSQL 16 in /usr/lib/postgresql/16/bin; there is no data yet", user, unknown}},
		"with data": {pg: fakePostgres{found: pgexec.Programs{Major: 16, DataMajor: 16}},
			want: []string{"ok the same version as the data", user, unknown}},
		"none": {pg: fakePostgres{err: errors.New("bin_dir: no PostgreSQL found")},
			want: []string{"FAIL no PostgreSQL found // install PostgreSQL 14 to 18", user}},
		"not to be read": {pg: fakePostgres{err: fs.ErrPermission},
			want: []string{"warn can't check PostgreSQL // sudo shimctl doctor", user}},
		"half of it": {pg: fakePostgres{found: pgexec.Programs{Major: 16, Missing: []string{"pg_rewind"}}},
			want: []string{"FAIL lacks pg_rewind // postgres.bin_dir", user, unknown}},
		"too old": {pg: fakePostgres{found: pgexec.Programs{Major: 13}},
			want: []string{"FAIL PostgreSQL 13 // 14 to 18", user, "skip it must be 13 too"}},
		"of another version": {pg: fakePostgres{found: pgexec.Programs{Major: 16, DataMajor: 15}},
			want: []string{"FAIL is from version 15 // " + pgexec.InstallCommand(15), user, unknown}},
		"b replicates": {pg: fakePostgres{found: p16}, spoil: func(n *node) { n.status = runningStatus() },
			want: []string{"ok PostgreSQL 16", user, "ok b has PostgreSQL 16 too"}},
		"b has another version": {pg: fakePostgres{found: p16},
			spoil: func(n *node) { n.status = runningStatus(); n.status.Nodes[1].State.PostgresMajor = 15 },
			want: []string{"ok PostgreSQL 16", user,
				"FAIL b has PostgreSQL 15, but this node has 16 // " + pgexec.InstallCommand(15) + " here"}},
		"b has the same version": {pg: fakePostgres{found: p16},
			spoil: func(n *node) { n.status = runningStatus(); n.status.Nodes[1].State.PostgresMajor = 16 },
			want:  []string{"ok PostgreSQL 16", user, "ok b has PostgreSQL 16 too"}},
		"another user, without root": {more: "postgres: {os_user: postgres}", pg: fakePostgres{found: p16},
			want: []string{"ok PostgreSQL 16",
				"FAIL only root can run PostgreSQL as another user // remove postgres.os_user", unknown}},
		"as root, the usual user": {pg: fakePostgres{found: p16}, spoil: func(n *node) { n.user.User = rootUser },
			want: []string{"ok PostgreSQL 16", "FAIL there is no user postgres // useradd --system postgres", unknown}},
		"as root, a user": {more: "postgres: {os_user: jo}", pg: fakePostgres{found: p16},
			spoil: func(n *node) { n.user.User = rootUser },
			want:  []string{"ok PostgreSQL 16", "ok PostgreSQL runs as jo", unknown}},
		"as root, a user who cannot enter": {more: "postgres: {os_user: kineshim}", pg: fakePostgres{found: p16},
			spoil: func(n *node) { n.user.User, n.cfg.DataDir = rootUser, "/closed/data" },
			want:  []string{"ok PostgreSQL 16", "FAIL kineshim cannot enter /closed (mode 0700) // chmod o+x", unknown}},
		"as root": {more: "postgres: {os_user: root}", pg: fakePostgres{found: p16},
			spoil: func(n *node) { n.user.User = rootUser },
			want:  []string{"ok PostgreSQL 16", "FAIL PostgreSQL refuses to run as root // postgres.os_user", unknown}},
		"a service that is not known": {pg: fakePostgres{found: p16}, spoil: func(n *node) { n.user.known = false },
			want: []string{"ok PostgreSQL 16", "warn PostgreSQL's user is unknown // unit", unknown}},
		"a cluster of the distribution's at the port": {pg: fakePostgres{found: p16, clusters: []probe.DistributionCluster{
			{Name: "16/main", Config: "/etc/m", Port: "5432", Automatic: true},
			{Name: "16/second", Config: "/etc/s", Port: "5433", Automatic: true},
			{Name: "15/old", Config: "/etc/o", Port: "5433", Automatic: false},
		}},
			want: []string{"ok PostgreSQL 16", user, unknown,
				"FAIL the distribution's PostgreSQL 16/second also uses port 5433 and starts at boot // " +
					"pg_dropcluster --stop 16 second", "warn 15/old also uses port 5433 // in /etc/o"}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, tc.more)
			if tc.spoil != nil {
				tc.spoil(n)
			}
			files := doctortest.Files{n.cfg.DataDir: stat(0, 0, fs.ModeDir|0o755), "/closed": stat(0, 0, fs.ModeDir|0o700),
				"/closed/data": stat(0, 0, fs.ModeDir|0o755)}
			doctortest.Expect(t, n.checkPostgres(t.Context(), tc.pg, files, fakeUsers{kineshim, stranger, rootUser}), tc.want...)
		})
	}
}

// raisingPostgres has data that was written with max_connections = 300.
type raisingPostgres struct{ fakePostgres }

func (raisingPostgres) Raised(_ context.Context, _, _ string, settings map[string]string) ([]postgres.Raised, error) {
	return []postgres.Raised{{Name: "max_connections", Set: settings["max_connections"], To: 300}}, nil
}

func TestPostgres_ReportsIneffectiveSettings(t *testing.T) {
	n := newNode(t, "postgres: {settings: {max_connections: 250}}")
	got := n.checkPostgres(t.Context(), raisingPostgres{fakePostgres{found: pgexec.Programs{Major: 16, DataMajor: 16}}},
		doctortest.Files{}, fakeUsers{kineshim})
	doctortest.Expect(t, got, "ok the same version as the data", "ok PostgreSQL runs as kineshim",
		"warn max_connections: 250, but PostgreSQL uses 300 // set max_connections to 300", "skip it must be 16 too")
}

func TestPostgres_WarnsAfterTheFinalRelease(t *testing.T) {
	for _, tc := range []struct {
		major int
		today string
		want  []string
	}{
		{14, "2026-11-01", nil},
		{14, "2027-01-08", []string{"warn PostgreSQL 14 reached its end of life in November 2026 // major-upgrade"}},
		{15, "2027-01-08", nil},
		{18, "2030-12-02", []string{"warn PostgreSQL 18 reached its end of life in November 2030"}},
	} {
		now, err := time.Parse(time.DateOnly, tc.today)
		if err != nil {
			t.Fatal(err)
		}
		var f finding.Group
		(&node{now: now}).evaluateEndOfLife(&f, tc.major)
		doctortest.Expect(t, f.All, tc.want...)
	}
}
