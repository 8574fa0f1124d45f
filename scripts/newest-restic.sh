#!/usr/bin/env bash
# newest-restic.sh [COMMAND...] runs a command with conda-forge's newest restic first in PATH. Without
# a command, it prints that program's path. Debian 12's restic is the oldest that kineshim supports.
#
# The program stays in /var/tmp/kineshim-restic. Delete that directory to get a later release.
set -euo pipefail

die() {
	echo "newest-restic: $*" >&2
	exit 1
}

dir=/var/tmp/kineshim-restic
mkdir -p "$dir"
[[ -O $dir ]] || die "$dir belongs to another user: delete it"

if [[ ! -x $dir/restic ]]; then
	command -v micromamba >/dev/null ||
		die "restic comes from conda-forge: install micromamba (https://mamba.readthedocs.io)"
	echo "newest-restic: restic from conda-forge, into $dir" >&2
	work=$(mktemp -d "$dir/new.XXXXXX")
	trap 'rm -rf "$work"' EXIT
	MAMBA_ROOT_PREFIX=$work/cache micromamba create -y -q -p "$work/env" \
		--override-channels -c conda-forge restic >&2 || die "restic was not installed"
	mv "$work/env/bin/restic" "$dir/restic"
fi

if (($# == 0)); then
	echo "$dir/restic"
else
	PATH=$dir:$PATH "$@"
fi
