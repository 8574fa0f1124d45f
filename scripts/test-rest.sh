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
alone='^kineshim/integration/(e2e(/upgrade|/diskfaults)?|lab(/.*)?|nemesis)$'
# These take longest, so they start first.
longest=(kineshim/integration/engine/handover kineshim/failover/postgres/{datadir,pgserver,pgconf,admin,postmaster,pgmonitor}
	kineshim/failover/pgupgrade kineshim/raftwitness kineshim/integration/engine/dbfaults kineshim/kineshim/kinetable
	kineshim/kineshim/native/replica kineshim/kineshim kineshim/kineshim/kine kineshim/failover/vip)
mapfile -t others < <(go list ./... | grep -vE "$alone" | except "$simulation" "${longest[@]}" "${in_full[@]}")
mapfile -t clusters < <(go list ./... | grep -E "$alone")
mapfile -t units < <(go list ./... | grep -vE "$not_product")

prepare() {
	local status=0
	# Nothing waits for this. At the lowest priority, it would never finish next to a busy process.
	renice -n 5 "$BASHPID" >/dev/null 2>&1 || true # fails if it is already lower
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

# fuzz feeds a few thousand inputs to the code that reads from the network or from disk. `make fuzz`
# runs longer.
fuzz() {
	FUZZ_PLAIN=1 scripts/fuzz.sh 5000x >"$bin/fuzz" 2>&1 || { cat "$bin/fuzz"; return 1; }
	echo "fuzz: $(grep -c '^fuzz \./' "$bin/fuzz") targets, briefly"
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

step "the simulation, and fuzzing"
background fuzz fuzz
run_tests "$@" "$simulation" || status=1
join fuzz || status=1

# These tests limit how long clients wait, and fail on an unnecessary failover. Both depend on free
# CPU time, so nothing else runs beside them, and a second package only with more than four CPUs.
step "clusters of real processes, and linearizability and watches across failovers"
run_tests -count=1 -p $((($(nproc) + 3) / 4)) -timeout 40m -skip "^$main_job\$" "$@" "${clusters[@]}" || status=1
(cd integration/e2e/browser && run_tests -count=1 "$@" ./...) || status=1

report "$status"
if ! why=$("$bin/lab" --check 2>&1); then
	echo "Left out: the tests in network namespaces: $why"
fi
exit "$status"
