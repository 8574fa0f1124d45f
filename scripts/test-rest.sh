#!/usr/bin/env bash
# What `make test-all` runs after the quick tier. Arguments are passed on to go test. With LINT=1,
# `make lint` runs beside the tests.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
source scripts/test-lib.sh

# Root can have everything that a test needs, so a test that lacks something fails.
if ((EUID == 0)); then
	export KINESHIM_TEST_STRICT=1
fi

build_programs ./integration/cmd/{engineserver,lab}

# A real cluster for each promise. `make release-check` runs the other cluster tests.
sample=(
	# failover
	TestLab TestNemesis_ClientsNoticeNoFailure TestAllKilled_StartInAnyOrder
	# damage
	TestFixed TestGenerated TestHealthyDisks TestRemedy_PassingFaultOfTheOnlyCopy
	# backup
	TestBackup_SurvivesFaultsAndTheLossOfAllMachines
	# upgrade from the newest release
	TestRollingUpgrade_AndDowngrade TestBackup_OfReleaseIsRestored
)
mapfile -t clusters < <(scripts/test-packages.sh clusters)
mapfile -t concurrent < <(scripts/test-packages.sh concurrent)
# The quick tier ran the first kind only in part, and the second not at all.
mapfile -t remaining < <(
	scripts/test-packages.sh shortened | except "${in_full[@]}"
	scripts/test-packages.sh tools | except "$simulation"
)

prepare() {
	local status=0
	# Nothing waits for this. At the lowest priority, it would never finish next to a busy process.
	renice -n 5 "$BASHPID" >/dev/null 2>&1 || true # fails if it is already lower
	if [[ -n ${LINT:-} ]]; then
		compile make --no-print-directory lint || status=1
	else
		compile go vet ./... || status=1
	fi
	echo "go build of the release from which later tests upgrade"
	go test -vet=off -run '^TestReleaseIsBuilt$' ./integration/e2e/upgrade >"$bin/release" 2>&1 || { cat "$bin/release"; status=1; }
	return "$status"
}

# compared compares the responses to random requests with etcd's and kine's.
compared() { (cd integration/engine/oracle && run_tests -count=1 "$@" ./...); }

# run_sample fails if a name in the list no longer selects a test.
run_sample() {
	local status=0 name pattern
	pattern=$(IFS='|' && echo "^(${sample[*]})\$")
	run_tests -count=1 -p $((($(nproc) + 3) / 4)) -run "$pattern" "$@" "${clusters[@]}" || status=1
	if (($# == 0)); then # flags may select other tests
		for name in "${sample[@]}"; do
			grep -q $'\t'"$name\$" "$bin/results" || { echo "FAILED: $name did not run"; status=1; }
		done
	fi
	return "$status"
}

status=0
step "${#remaining[@]} packages with their servers; more at a time than there are CPUs, because most of them wait"
background prepare prepare
background compared compared "$@"
run_tests -count=1 -p $((2 * $(nproc))) "$@" "${remaining[@]}" || status=1
for job in compared prepare; do
	join "$job" || status=1
done

step "the unit tests of ${#concurrent[@]} packages with the race detector"
CGO_ENABLED=1 compile run_tests -race -short -p $((2 * $(nproc))) "$@" "${concurrent[@]}" || status=1

step "the simulation, and the unit tests of the cluster packages"
background harnesses run_tests -short "$@" "${clusters[@]}"
run_tests "$@" "$simulation" || status=1
join harnesses || status=1

# These tests limit how long clients wait, and fail on an unnecessary failover. Both depend on free
# CPU time, so nothing else runs beside them, and a second package only with more than four CPUs.
step "real clusters: failover, damage, backup, and the upgrade from the newest release"
run_sample "$@" || status=1

report "$status"
if ! why=$("$bin/lab" --check 2>&1); then
	echo "Left out: the tests in network namespaces: $why"
fi
exit "$status"
