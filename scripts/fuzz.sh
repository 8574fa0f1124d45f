#!/usr/bin/env bash
# Fuzzes each target of this module in turn: fuzz.sh TIME [PACKAGE...], where TIME is a duration
# such as 30s, or a number of inputs such as 5000x. By default, all packages with targets are
# fuzzed. Failing inputs are saved in the package's testdata/fuzz, and every go test runs them from
# then on.
#
# FUZZ_PARALLEL=n is the number of worker processes; the default is one per CPU.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

time=${1:?usage: fuzz.sh TIME [PACKAGE...]}
shift
if (($# == 0)); then
	mapfile -t dirs < <(go list -f '{{.Dir}}' ./...)
	for dir in "${dirs[@]}"; do
		if grep -qsE '^func Fuzz' "$dir"/*_test.go; then
			set -- "$@" ".${dir#"$PWD"}"
		fi
	done
fi

scratch=$(mktemp -d "${TMPDIR:-/tmp}/kineshim-fuzz.XXXXXX")
trap 'rm -rf "$scratch"' EXIT

status=0
for package in "$@"; do
	binary=$scratch/test # compiled once for all targets of the package
	go test -c -vet=off -ldflags "-s -w" -o "$binary" -fuzz . "$package"
	cache=$(go env GOCACHE)/fuzz/$(go list "$package")
	mapfile -t targets < <(cd "$package" && "$binary" -test.list '^Fuzz')
	for target in "${targets[@]}"; do
		echo "fuzz $package $target for $time"
		failed=0
		# One second is enough to minimize a new input. The default is a minute, during which
		# nothing else is fuzzed.
		(cd "$package" && "$binary" -test.run '^$' -test.fuzz "^$target\$" -test.fuzztime "$time" -test.fuzzminimizetime 1s \
			-test.fuzzcachedir "$cache" -test.parallel "${FUZZ_PARALLEL:-$(nproc)}") >"$scratch/out" 2>&1 || failed=1
		# Package testing sometimes reports its own deadline as a failure if it expires during an
		# input. That is no failure of the target.
		if ((failed)) && grep -q '^ *context deadline exceeded$' "$scratch/out" && ! grep -q 'Failing input' "$scratch/out"; then
			failed=0
		fi
		if ((failed)); then
			status=1
			grep -v '^fuzz: elapsed' "$scratch/out" || true
		else
			grep '^fuzz: elapsed' "$scratch/out" | tail -n 1 || true
		fi
	done
done
exit "$status"
