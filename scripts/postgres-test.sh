#!/usr/bin/env bash
# postgres-test.sh "VERSIONS" [go test's flags]: runs the tests that use PostgreSQL on each of the
# versions, such as "14 15 16 17 18".
#
# What isn't installed is unpacked by postgres-tree.sh and stays in TREES
# (/var/tmp/kineshim-postgres), for the next run. PACKAGES="./postgres/..." runs these only.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

versions=${1:?usage: postgres-test.sh "VERSIONS" [go test flags]}
shift
trees=${TREES:-/var/tmp/kineshim-postgres}
read -ra packages <<<"${PACKAGES:-./postgres/... ./kineshim/kinetable/... ./kineshim/native/... ./kineshim}"

# One version at a time: each version's servers get the machine to themselves.
failed=()
for version in $versions; do
	bin=/usr/lib/postgresql/$version/bin
	if [[ ! -x $bin/postgres ]]; then
		bin=$(scripts/postgres-tree.sh "$version" "$trees/$version") || { failed+=("$version"); continue; }
	fi
	echo "== $("$bin/postgres" --version)"
	# The tests ask pg_config where the programs are.
	PATH=$bin:$PATH go test -p 1 -count=1 -timeout 20m "$@" "${packages[@]}" || failed+=("$version")
done
if ((${#failed[@]} > 0)); then
	echo "postgres-test: failed with PostgreSQL ${failed[*]}" >&2
	exit 1
fi
