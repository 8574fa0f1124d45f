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

build_programs ./integration/cmd/{engineserver,lab,devcluster,kv}

# Clusters fail over when a machine is too busy to respond, so these packages run after all others.
failures=kineshim/integration/e2e
nemesis=kineshim/integration/nemesis
alone='^kineshim/integration/(e2e(/upgrade|/diskfaults)?|lab(/.*)?|nemesis)$'
# These tests fail if their load causes a failover, so no other cluster's load may run beside them.
overload='DisturbCluster$|DoNotBlockMembers$'
# These take longest, so they start first.
longest=(kineshim/integration/engine/handover kineshim/failover/postgres/{datadir,pgserver,pgconf,admin,postmaster,pgmonitor}
	kineshim/failover/pgupgrade kineshim/raftwitness kineshim/integration/engine/dbfaults kineshim/kineshim/kinetable
	kineshim/kineshim/native/replica kineshim/kineshim kineshim/kineshim/kine kineshim/failover/vip)
mapfile -t others < <(go list ./... | grep -vE "$alone" | except "$simulation" "${longest[@]}" "${in_full[@]}")
mapfile -t clusters < <(go list ./... | grep -E "$alone" | except "$failures" "$nemesis")
mapfile -t units < <(go list ./... | grep -vE "$not_product")

# lower_priority is for CPU-bound work that nothing waits for. At the lowest, it would never finish
# next to a busy process.
lower_priority() { renice -n 5 "$BASHPID" >/dev/null 2>&1 || true; } # fails if it is already lower

prepare() {
	local status=0
	lower_priority
	if [[ -n ${LINT:-} ]]; then
		compile make --no-print-directory lint || status=1
	else
		for module in . integration/{engine/oracle,e2e/browser}; do
			echo "go vet $module/..."
			compile go -C "$module" vet ./... || status=1
		done
	fi
	echo "go build for a 32-bit Raspberry Pi"
	GOARCH=arm GOARM=7 compile go build ./cmd/... || status=1
	echo "go build of the releases from which later tests upgrade"
	go test -vet=off -run '^TestReleaseIsBuilt$' ./integration/e2e/upgrade >"$bin/release" 2>&1 || { cat "$bin/release"; status=1; }
	return "$status"
}

# compute runs the tests that never wait. It fills the time in which clusters do.
compute() {
	local status=0
	lower_priority
	run_tests "$@" "$simulation" || status=1
	# Fuzz the code that reads from the network or from disk with a few thousand inputs. `make fuzz`
	# runs longer.
	FUZZ_PLAIN=1 scripts/fuzz.sh 5000x >"$bin/fuzz" 2>&1 || { cat "$bin/fuzz"; status=1; }
	echo "fuzz: $(grep -c '^fuzz \./' "$bin/fuzz") targets, briefly"
	return "$status"
}

# compared runs the tests that compare kineshim's responses with those of other implementations.
compared() {
	local status=0
	echo "go test: Kubernetes' storage tests"
	integration/engine/kubernetes/run.sh "$@" || status=1
	echo "go test: random operations, compared with etcd's and kine's responses"
	(cd integration/engine/oracle && run_tests -count=1 "$@" ./...) || status=1
	return "$status"
}

# Three jobs for two CPUs, because clusters wait for a third of the time. With more, a burst of load
# in one makes another one's cluster fail over. Each takes a byte from this pipe, and puts it back.
at_once=$((($(nproc) * 3 + 1) / 2))
mkfifo "$bin/turns"
exec {turns}<>"$bin/turns"
printf '%*s' "$at_once" "" >&"$turns"

# in_turn DIRECTORY ARGUMENTS... runs tests with clusters, one package after the other.
in_turn() {
	local directory=$1 status=0
	shift
	read -rN 1 -u "$turns"
	(cd "$directory" && run_tests -count=1 -p 1 "$@") || status=1
	printf ' ' >&"$turns"
	return "$status"
}

status=0
step "$((${#longest[@]} + ${#others[@]})) packages with their servers; more at a time than there are CPUs, because most of them wait"
background prepare prepare
background compared compared "$@"
background others run_tests -p 1 "$@" "${others[@]}"
run_tests -count=1 -p $((2 * $(nproc))) "$@" "${longest[@]}" || status=1
for job in others compared prepare; do
	join "$job" || status=1
done

step "the unit tests of ${#units[@]} packages with the race detector"
CGO_ENABLED=1 compile run_tests -race -short -p $((2 * $(nproc))) "$@" "${units[@]}" || status=1

step "clusters of real processes, and linearizability and watches across failovers"
background page in_turn integration/e2e/browser "$@" ./...
background linearizability in_turn . "$@" "$nemesis"
background clusters in_turn . "$@" "${clusters[@]}"
# The failure tests take longer than both, so they are sharded by the first letter of their names. Q
# is the lab's rows on loopback.
for letters in Q E-O PR-Z A-D; do
	background "failures $letters" in_turn . "$@" -skip "^Test[^$letters]|^$main_job\$|$overload" "$failures"
done
background compute compute "$@"
for job in "${!jobs[@]}"; do
	join "$job" || status=1
done

step "a cluster under overload, alone"
run_tests -count=1 -run "$overload" "$@" "$failures" || status=1

report "$status"
if ! why=$("$bin/lab" --check 2>&1); then
	echo "Left out: the tests in network namespaces: $why"
fi
exit "$status"
