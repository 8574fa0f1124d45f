#!/usr/bin/env bash
# postgres-upgrade-test.sh "PAIRS" [go test's flags]: moves databases from one major version of
# PostgreSQL to another, for each of the pairs, such as "15:17 17:15": first by themselves, and then, as
# root, with a whole cluster under load.
#
# What isn't installed is unpacked from Debian's packages and stays in TREES
# (/var/tmp/kineshim-postgres), for the next run.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

pairs=${1:?usage: postgres-upgrade-test.sh "PAIRS" [go test flags]}
shift
trees=${TREES:-/var/tmp/kineshim-postgres}

# programs VERSION prints the directory of its programs.
programs() {
	local bin=/usr/lib/postgresql/$1/bin
	[[ -x $bin/postgres ]] || bin=$(scripts/postgres-tree.sh "$1" "$trees/$1")
	printf '%s\n' "$bin"
}

# cluster FROM TO [go test's flags]: nodes find PostgreSQL where Debian's packages put it, so it is
# mounted there, for this test only. pg_config selects the version that the cluster starts with.
cluster() {
	local from=$1 to=$2 shown
	shift 2
	shown=$(mktemp -d /tmp/kineshim-versions.XXXXXX)
	chmod 0755 "$shown"
	for bin in "$from" "$to"; do
		local dir=${bin%/bin}
		[[ $dir == /usr/lib/postgresql/* ]] || ln -s "$dir" "$shown/${dir##*/}"
	done
	local status=0
	PATH=$from:$PATH KINESHIM_LONG=1 KINESHIM_UPGRADE_TO=$(basename "${to%/bin}") unshare --mount bash -euo pipefail -c '
		mount -t overlay -o "lowerdir=$1:/usr/lib/postgresql" overlay /usr/lib/postgresql
		shift
		go test -p 1 -count=1 -timeout 20m -run "^TestPostgresUpgrade" "$@" ./integration/e2e ./integration/e2e/upgrade' bash "$shown" "$@" || status=1
	rm -rf "$shown"
	return "$status"
}

failed=()
for pair in $pairs; do
	from=$(programs "${pair%:*}")
	to=$(programs "${pair#*:}")
	echo "== from $("$from/postgres" --version) to $("$to/postgres" --version)"
	KINESHIM_PG_FROM=$from KINESHIM_PG_TO=$to go test -count=1 -timeout 20m "$@" ./postgres/pgupgrade || failed+=("$pair")
	if ((EUID == 0)); then
		cluster "$from" "$to" "$@" || failed+=("$pair (cluster)")
	fi
done
if ((${#failed[@]} > 0)); then
	echo "postgres-upgrade-test: failed: ${failed[*]}" >&2
	exit 1
fi
