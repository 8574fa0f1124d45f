#!/usr/bin/env bash
# test-packages.sh SET prints packages that have tests. Each is in one of the first four sets:
#
#   quick       the product, and the checks of its layers, its rules, its compatibility and its manual
#   clusters    tests with clusters of real processes, which need the machine to themselves
#   engines     the engine under faults of its database, and its handovers to kine
#   tools       the rest: harnesses, fixtures and the simulation
#   concurrent  those of quick that use goroutines or synchronization, for the race detector
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# members SET prints one of the first four sets.
members() {
	local package set
	go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./... | while read -r package; do
		case ${package#kineshim/} in
		testkit/surface | integration/checks/* | integration/explore) set=quick ;;
		integration/e2e | integration/e2e/* | integration/lab | integration/nemesis) set=clusters ;;
		integration/engine/*) set=engines ;;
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

case ${1:-} in
quick | clusters | engines | tools) members "$1" ;;
concurrent) members quick | containing '^\s*go [a-zA-Z(]|\.Go\(|AfterFunc|\bchan\b|"sync(/atomic)?"' ;;
*)
	echo "usage: test-packages.sh quick|clusters|engines|tools|concurrent" >&2
	exit 2
	;;
esac
