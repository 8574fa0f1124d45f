#!/usr/bin/env bash
# `make test`. It needs only Go and PostgreSQL: no root, and no git history. Arguments are passed on
# to go test. Only the cluster always runs; other results come from Go's cache while they are valid.
#
# FULL=1 makes it `make test-all`: each step runs more tests, so that none runs twice. With LINT=1,
# `make lint` runs beside the unit tests.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
source scripts/test-lib.sh

readonly simulation=kineshim/integration/sim
# These run without -short even in the quick tier.
readonly in_full=(kineshim/kineshim/native kineshim/postgres/replication)
# It starts first, because its tests mostly wait.
readonly voters=kineshim/raftwitness

sets=(quick)
unit_flags=(-short)
in_full_flags=()
simulation_flags=(-run '^TestSimulation$/^scenario$')
clusters=(./integration/e2e)
sample=(TestMainJob_FailoverSwitchoverBackupRestore)

if [[ ${FULL:-} == 1 ]]; then
	sets+=(tools)
	# Tests with real servers must run every time, and go test would spend a minute finding that out:
	# it checks each file that such a test has opened.
	unit_flags=(-count=1)
	in_full_flags=(-count=1)
	simulation_flags=()
	# `make release-check` runs the other cluster tests.
	clusters+=(./integration/e2e/diskfaults ./integration/nemesis)
	sample+=(TestFixed TestNemesis_ClientsNoticeNoFailure)

	# Root can have everything that a test needs, so a test that lacks something fails.
	if ((EUID == 0)); then
		export KINESHIM_TEST_STRICT=1
	fi
fi

lint() {
	# At the lowest priority, it would never finish next to a busy process.
	renice -n 5 "$BASHPID" >/dev/null 2>&1 || true # fails if it is already lower
	make --no-print-directory lint
}

# run_units runs more packages at a time than there are CPUs, because many of them wait.
run_units() {
	local code=0 set units
	mapfile -t units < <(
		for set in "${sets[@]}"; do
			scripts/test-packages.sh "$set"
		done | except "${in_full[@]}" "$voters" "$simulation"
	)

	background servers run_tests "${in_full_flags[@]}" -p 1 "$@" "${in_full[@]}"
	run_tests "${unit_flags[@]}" -p $((2 * $(nproc))) "$@" "$voters" "${units[@]}" || code=1
	join servers || code=1
	return "$code"
}

# run_sample fails if a name in the list no longer selects a test.
run_sample() {
	local code=0 name pattern
	pattern=$(IFS='|' && echo "^(${sample[*]})\$")
	run_tests -count=1 -p 1 -run "$pattern" "$@" "${clusters[@]}" || code=1

	if (($# == 0)); then # flags may select other tests
		for name in "${sample[@]}"; do
			grep -q $'\t'"$name\$" "$bin/results" || { echo "FAILED: $name did not run"; code=1; }
		done
	fi
	return "$code"
}

main() {
	local status=0
	build_programs

	if [[ ${LINT:-} == 1 ]]; then
		background lint step "lint, beside the unit tests and the simulation" lint
	fi
	step "the unit tests, and tests on PostgreSQL" run_units "$@" || status=1
	step "the simulation" run_tests "${simulation_flags[@]}" "$@" "$simulation" || status=1
	if [[ ${LINT:-} == 1 ]]; then
		join lint || { echo "FAILED: make lint"; status=1; }
	fi

	# Alone, because a cluster fails over when its machine is too busy to respond.
	step "real clusters under load" run_sample "$@" || status=1

	report "$status"
	return "$status"
}

main "$@"
