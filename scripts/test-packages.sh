#!/usr/bin/env bash
# test-packages.sh SET prints packages that have tests. Each is in one of the first three sets:
#
#   quick       the product, and the checks of its layers, its compatibility and its manual
#   clusters    tests with clusters of real processes, which need the machine to themselves
#   tools       the rest: harnesses, fixtures, the simulation, and comparisons of engines
#   shortened   those of quick in which -short skips tests, or runs fewer random cases
#   concurrent  those of quick that use goroutines or synchronization, for the race detector
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# members SET prints one of the first three sets.
members() {
	local package set
	go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./... | while read -r package; do
		case ${package#kineshim/} in
		testkit/surface | integration/checks/*) set=quick ;;
		integration/e2e | integration/e2e/* | integration/lab | integration/nemesis) set=clusters ;;
		integration/* | testkit/*) set=tools ;;
		*) set=quick ;;
		esac
		if [[ $set == "$1" ]]; then
			echo "$package"
		fi
	done
}

# containing PATTERN prints the packages of its input that have the pattern in a Go file.
containing() {
	local package
	while read -r package; do
		if grep -qE "$1" "${package#kineshim/}"/*.go; then
			echo "$package"
		fi
	done
}

# using_postgres prints the packages of its input whose tests link pgtest, as all fixtures for it do.
using_postgres() {
	xargs go list -test -f '{{.ImportPath}} {{join .Deps " "}} ' |
		sed -n 's|^\([^ ]*\)\.test .*kineshim/testkit/pgtest .*|\1|p'
}

case ${1:-} in
quick | clusters | tools) members "$1" ;;
shortened)
	quick=$(members quick)
	{
		using_postgres <<<"$quick"
		containing 'testenv\.Slow|"pgregory.net/rapid"' <<<"$quick"
	} | sort -u
	;;
concurrent) members quick | containing '^\s*go [a-zA-Z(]|\.Go\(|AfterFunc|\bchan\b|"sync(/atomic)?"' ;;
*)
	echo "usage: test-packages.sh quick|clusters|tools|shortened|concurrent" >&2
	exit 2
	;;
esac
