#!/usr/bin/env bash
# run.sh LIST OUT [SUITE...] runs the suites in the file LIST on the checkout in the current
# directory, and prints one table. OUT keeps each suite's last result, its commit and its log.
#
# Without names, it runs the suites that haven't passed on this commit, so a second run resumes. It
# then succeeds only if all have passed, and every test function has run in one of them. With
# names, it runs and judges only those. The name "none" only prints the table.
set -euo pipefail

list=$1
out=$2
shift 2

die() {
	echo "release-check: $*" >&2
	exit 2
}

names=()
declare -A arguments
while read -r name rest; do
	names+=("$name")
	arguments[$name]=$rest
done < <(grep -vE '^(#|$)' "$list")

current_commit() { git rev-parse --short=8 HEAD; }
commit=$(current_commit) || die "results are recorded by commit: run it in a git clone"

require_unchanged() {
	if [[ $(current_commit) != "$commit" || -n $(git status --porcelain) ]]; then
		die "the checkout differs from commit $commit: commit or remove what git status shows, and run it again"
	fi
}

has_passed() { grep -qs "^passed $commit " "$out/$1.result"; }

# record SUITE RESULT SECONDS
record() {
	echo "$2 $commit $3" >"$out/$1.new"
	mv "$out/$1.new" "$out/$1.result"
}

run_suite() {
	local name=$1 began=$SECONDS result=passed words
	require_unchanged
	read -ra words <<<"${arguments[$name]}"
	echo "== $(date +%T) make ${words[*]} >$out/$name.log"
	record "$name" interrupted 0
	# ONLY and OUT were meant for this script, and mean something else to the suites.
	env -u MAKEFLAGS -u ONLY -u OUT KINESHIM_TEST_STRICT=1 \
		make --no-print-directory "${words[@]}" >"$out/$name.log" 2>&1 </dev/null || result=FAILED
	if [[ $result == passed ]]; then
		require_unchanged
	fi
	record "$name" "$result" $((SECONDS - began))
	echo "$result"
}

print_row() { printf '%-18s %-12s %-9s %7s\n' "$@"; }

print_table() {
	local name result tested seconds
	print_row SUITE RESULT COMMIT MINUTES
	for name in "${names[@]}"; do
		if [[ ! -s $out/$name.result ]]; then
			print_row "$name" "not run" - -
			continue
		fi
		read -r result tested seconds <"$out/$name.result"
		print_row "$name" "$result" "$tested" $(((seconds + 59) / 60))
	done
}

# tests_left_out prints the test functions that passed in no log. It compares names only. Tests with
# the build tag race run in a suite that isn't verbose.
tests_left_out() {
	comm -23 \
		<(git grep -hoP '^func \KTest\w+(?=\(\w+ \*testing\.T\))' -- '*_test.go' ':!*/race_test.go' | sort -u) \
		<(grep -ahoP '^--- PASS: \KTest\w+' "$out"/*.log | sort -u)
}

if [[ $* == none ]]; then
	print_table
	exit
fi
for name in "$@"; do
	[[ -n ${arguments[$name]:-} ]] || die "there is no suite $name: choose from ${names[*]}"
done
require_unchanged

mkdir -p "$out"
status=0
for name in "${@:-${names[@]}}"; do
	if (($# > 0)) || ! has_passed "$name"; then
		run_suite "$name"
	fi
	has_passed "$name" || status=1
done
print_table
if (($# == 0 && status == 0)); then
	left_out=$(tests_left_out)
	if [[ -n $left_out ]]; then
		printf 'No suite ran these tests. Add one to %s:\n%s\n' "$list" "$left_out"
		status=1
	fi
fi
exit "$status"
