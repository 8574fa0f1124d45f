#!/usr/bin/env bash
# The quick tier, `make test`. It needs only Go and PostgreSQL: no root, and no git history.
# Arguments are passed on to go test.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
source scripts/test-lib.sh

build_programs
voters=kineshim/raftwitness # first, because its tests mostly wait
mapfile -t units < <(scripts/test-packages.sh quick | except "${in_full[@]}" "$voters")
units=("$voters" "${units[@]}")

status=0
step "the unit tests of ${#units[@]} packages; beside them, the engine and replication on PostgreSQL"
# Tests with real servers must run every time, and go test would spend a minute finding that out: it
# checks each file that such a test has opened.
background servers run_tests -count=1 -p 1 "$@" "${in_full[@]}"
compile run_tests -short -p $((2 * $(nproc))) "$@" "${units[@]}" || status=1
join servers || status=1

step "the simulation's scenarios"
run_tests -run '^TestSimulation$/^scenario$' "$@" "$simulation" || status=1

# Alone, because a cluster fails over when its machine is too busy to respond.
step "a cluster under load: failover, rejoin, switchover, backup and restore"
run_tests -count=1 -run "^$main_job\$" "$@" ./integration/e2e || status=1

report "$status"
echo "make test-all adds the other tests with servers, the race detector, and more clusters."
exit "$status"
