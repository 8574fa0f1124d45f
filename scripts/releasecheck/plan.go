package main

import (
	"slices"
	"strings"
	"time"

	"kineshim/integration/e2e/upgrade"
	"kineshim/integration/lab"
)

// excluded has the tests that neither CI nor the check runs, and why.
var excluded = map[string]string{
	"TestBackupCost_BySize":                   "a measurement: make backup-test COST=1",
	"TestBackupCost_IdleDay":                  "a measurement: make backup-test COST=1",
	"TestBackupCost_VolumeFiles":              "a measurement: make backup-test COST=1",
	"TestBackupCost_VolumePause":              "a measurement: make backup-test COST=1",
	"TestBackupCost_VolumeWear":               "a measurement: make backup-test COST=1",
	"TestScrubCost_BySize":                    "a measurement: make damage-test COST=1",
	"TestScrubCost_RandomKey":                 "a measurement: make damage-test COST=1",
	"TestPowerCutBenchmark":                   "a measurement: make workloads-bench",
	"TestSandbox":                             "a site for trying things by hand: make site",
	"TestQuickRows_OnLoopback":                "for machines without root; TestLab runs the same rows",
	"TestMutants_AreFound":                    "eight builds that test the checker: make cluster-test",
	"TestMinuteCertificates_RenewedForAnHour": "takes an hour: make endurance-test. Lab row 47 renews too",
	"TestTable_DoesNotGrowUnderSteadyWrites":  "takes an hour: make endurance-test. CI runs its short form",
}

// acceptedSkips are those that nothing installable would prevent.
var acceptedSkips = []string{
	// The test is about a feature that this version lacks.
	": this release ",
	"this PostgreSQL is built without ICU",
	"databases sort by ICU since PostgreSQL 15",
	// Kubernetes' storage tests have no expected result for these cases, with etcd too.
	"scenario not supported",
	// It depends on the kernel or the container.
	"EIO needs root and Linux 6.14",
	"needs Linux 6.12 or later",
	"needs a kernel with FUSE",
	"this kernel has no usable Landlock",
	"needs a writable cgroup with the memory controller",
	"the cgroup may swap",
}

// These begin a suite's command.
const (
	inMemory    = "scripts/in-memory.sh "
	long        = "KINESHIM_LONG=1 " + inMemory
	withServers = long + "scripts/with-backup-servers.sh "
)

const prepare = `scripts/setup.sh release
make --no-print-directory build BIN="$KINESHIM_BIN_DIR" DEMO=./integration/cmd/engineserver MANUAL= LICENSES=`

// projectPlan finds the tests in the sources, so a new test joins the breadth by itself.
func projectPlan() (plan, error) {
	src, err := readTestSources()
	if err != nil {
		return plan{}, err
	}

	suites := slices.Concat(clusterSuites(), commandSuites(src), soakSuites(src))
	for _, s := range suites {
		for _, function := range src.functions(s.dir) {
			if excluded[function] == "" {
				s.tests = append(s.tests, split(function, src.body(s.dir, function))...)
			}
		}
	}
	return plan{prepare: prepare, suites: suites, excluded: excluded, acceptedSkips: acceptedSkips}, nil
}

// clusterSuites are the packages whose test functions are recorded one by one.
func clusterSuites() []*suite {
	return []*suite{{
		name: "cluster", areas: "failover backup databases operations", guess: 40 * time.Second, core: coreOfCluster,
		dir: "integration/e2e", command: withServers + `go test "$@" ./integration/e2e`,
	}, {
		name: "lab", areas: "failover", guess: 25 * time.Second, core: coreOfLab,
		dir: "integration/lab", command: "LAB_ROWS=all " + long + `go test "$@" ./integration/lab`,
	}, {
		// Its long form is a soak.
		name: "nemesis", areas: "failover", guess: 20 * time.Second, core: coreOfNemesis,
		dir: "integration/nemesis", command: inMemory + `go test "$@" ./integration/nemesis`,
	}, {
		name: "diskfaults", areas: "damage", guess: 80 * time.Second, parallel: 2, core: coreOfDiskFaults,
		dir: "integration/e2e/diskfaults", command: long + `go test "$@" ./integration/e2e/diskfaults`,
	}, {
		name: "releases", areas: "upgrade", guess: 40 * time.Second, parallel: 2, core: coreOfReleases,
		dir: "integration/e2e/upgrade", command: long + `go test "$@" ./integration/e2e/upgrade`,
	}, {
		name: "site", areas: "install workloads volumes databases operations",
		guess: 6 * time.Minute, parallel: 2, core: coreOfSite,
		dir: "integration/site", command: `scripts/site-test.sh /var/tmp/kineshim-site bin/site "$@"`,
	}}
}

// split returns the subtests by which a test function resumes, or else the function itself.
func split(function, body string) []string {
	isPerRelease := strings.Contains(body, "eachRelease(") || strings.Contains(body, "t.Run(release.Name,")

	var subtests []string
	switch {
	case function == "TestLab":
		for _, row := range lab.Rows {
			if row.Run != nil {
				subtests = append(subtests, "row"+row.Number)
			}
		}
	case function == "TestUpgrade_EveryOrderWithFailovers":
		for _, order := range upgrade.Orders() {
			subtests = append(subtests, strings.Join(order, "_"))
		}
	case isPerRelease:
		for _, release := range upgrade.Releases {
			subtests = append(subtests, release.Name)
		}
	default:
		return []string{function}
	}
	return prefixed(function+"/", subtests...)
}

// runByCommand are the directories whose tests need one of the special commands below.
var runByCommand = []string{
	"integration/e2e/controlplane", "integration/e2e/image", "integration/explore", "integration/promotion",
	"integration/sim",
}

// notInCI are packages that CI doesn't run, whatever their test files say.
var notInCI = []string{
	"integration/e2e/browser", "integration/engine/dbfaults", "integration/engine/handover",
	"integration/engine/oracle", "integration/harness/backupservers",
}

// longPackages returns the packages of which CI may leave something out, and that no other suite
// runs.
func longPackages(src testSources) []string {
	elsewhere := slices.Clone(runByCommand)
	for _, s := range clusterSuites() {
		elsewhere = append(elsewhere, s.dir)
	}

	dirs := append(src.matching(optIn), notInCI...)
	slices.Sort(dirs)
	return slices.DeleteFunc(slices.Compact(dirs), func(dir string) bool { return slices.Contains(elsewhere, dir) })
}

// commandSuites run a command for each package, version or other variant.
func commandSuites(src testSources) []*suite {
	words := strings.Fields
	return []*suite{{
		name: "mutants", areas: "failover", guess: 5 * time.Minute, tests: words("scenarios"), part: core,
		command: `SIM_MUTANTS=1 go test "$@" -run MutantsAreKilled -skip /^search- ./integration/sim`,
	}, {
		name: "search-mutants", areas: "failover", guess: 8 * time.Minute, tests: words("histories"),
		command: `SIM_MUTANTS=1 go test "$@" -run MutantsAreKilled/^search- ./integration/sim`,
	}, {
		name: "explore", areas: "failover", guess: 8 * time.Minute, tests: words("three-faults"), part: core,
		command: long + `go test "$@" ./integration/explore`,
	}, {
		name: "explore-mutants", areas: "failover", guess: 4 * time.Minute, tests: words("modeled"), part: core,
		command: `SIM_MUTANTS=1 go test "$@" -run ModeledMutantsAreFound ./integration/sim`,
	}, {
		// CI has run the same packages on the installed version, 15.
		name: "postgres-versions", areas: "postgres", guess: 6 * time.Minute,
		tests: words("14 16 17 18"), core: words("18"),
		command: `PACKAGES="./postgres/..." ` +
			long + `scripts/postgres-test.sh "$TEST" "$@" -p 3`,
	}, {
		name: "postgres-engine", areas: "postgres engine", guess: 3 * time.Minute, tests: words("14 18"),
		command: `PACKAGES="./kineshim ./kineshim/kinetable/... ./kineshim/native/..." ` +
			inMemory + `scripts/postgres-test.sh "$TEST" "$@" -p 3`,
	}, {
		name: "promotion", areas: "postgres failover", guess: 2 * time.Minute,
		tests: words("14 15 16 17 18"), core: words("18"),
		command: "PACKAGES=./integration/promotion " + long + `scripts/postgres-test.sh "$TEST" "$@"`,
	}, {
		name: "postgres-upgrade", areas: "postgres upgrade databases", guess: 4 * time.Minute,
		tests: words("15:17 17:18 18:17 17:15"), core: words("15:17"),
		command: inMemory + `scripts/postgres-upgrade-test.sh "$TEST" "$@"`,
	}, {
		name: "kubernetes-storage", areas: "engine", guess: 4 * time.Minute,
		tests: words("current older"), core: words("current"),
		command: `OLDER=${TEST#current} ` + inMemory + `integration/engine/kubernetes/run.sh "$@"`,
	}, {
		name: "kubernetes-move", areas: "engine databases", guess: 6 * time.Minute, tests: words("controlplane"),
		command: `integration/e2e/controlplane/run.sh "$@"`,
	}, {
		name: "long", areas: "engine backup volumes workloads", guess: time.Minute, tests: longPackages(src),
		core:    words("internal/netio/sharedport"), // HTTP clients work with the Go that we ship
		command: withServers + `go -C "$TEST" test "$@" .`,
	}, {
		// The other suites use the installed restic, which on Debian 12 is the oldest that is supported.
		name: "newest-restic", areas: "volumes", guess: 20 * time.Minute, tests: words("volumes"),
		command: withServers + `scripts/newest-restic.sh go test "$@" "./$TEST/..."`,
	}, {
		// Judged by its exit code: -short skips what needs servers.
		name: "race", areas: "failover engine", guess: 3 * time.Minute,
		tests: words("backup cmd databases doctor enroll failover integration internal k3s kineshim node postgres proto " +
			"raftwitness restarts scripts status vip volumes workloads"),
		command: `make race-test ONLY="$TEST"`,
	}, {
		name: "vet", areas: "install", guess: 5 * time.Minute, tests: words("modules"),
		command: "make vet",
	}, {
		name: "cross", areas: "install", guess: 4 * time.Minute, tests: words("arm64 armv7 armv6"),
		command: `make cross ARCHS="$TEST" DIST=bin/cross`,
	}, {
		name: "packages", areas: "install", guess: 8 * time.Minute, tests: words("apt-dnf-zypper"), part: core,
		command: inMemory + "make packages-test DIST=bin/cross",
	}, {
		// This also builds the witness for the smallest Raspberry Pi.
		name: "image", areas: "install", guess: 3 * time.Minute, tests: words("witness"), part: core,
		command: `make image-test ARCHS="$(go env GOARCH) armv6" DIST=bin/cross TESTFLAGS=-json`,
	}}
}

// soakSuites take about 150 minutes together.
func soakSuites(src testSources) []*suite {
	const diskFaults = `KINESHIM_SEED=$TEST ` + long + `go test "$@" ./integration/e2e/diskfaults -run `
	return []*suite{{
		// Each of its seeds starts a range of the simulation's.
		name: "soak-sim", areas: "failover", soakFor: 45 * time.Minute, guess: 5 * time.Minute,
		command: `make sim MINUTES=5 FROM="${TEST}000000"`,
	}, {
		name: "soak-damage", areas: "damage", soakFor: 60 * time.Minute, guess: time.Minute,
		command: diskFaults + "^TestGenerated$",
	}, {
		name: "soak-healthy", areas: "damage", soakFor: 15 * time.Minute, guess: time.Minute,
		command: diskFaults + "^TestHealthyDisks$",
	}, {
		name: "soak-nemesis", areas: "failover", soakFor: 15 * time.Minute, guess: 5 * time.Minute,
		command: `make nemesis NEMESIS=5m SEED="$TEST" REMOTE=$((TEST % 2))`,
	}, {
		name: "fuzz", areas: "parsers", guess: 40 * time.Second, tests: src.matching(fuzzFunction), part: soak,
		command: `scripts/fuzz.sh 10s "./$TEST"`,
	}}
}

func prefixed(prefix string, names ...string) []string {
	var all []string
	for _, name := range names {
		all = append(all, prefix+name)
	}
	return all
}
