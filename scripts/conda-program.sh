#!/usr/bin/env bash
# conda-program.sh NAME[=VERSION] [PROGRAM] prints the path of a program from conda-forge's package of
# that name. PROGRAM defaults to NAME, and must work without the package's other files.
#
# It stays in /var/tmp/kineshim-NAME[-VERSION], for the next run.
set -euo pipefail

die() {
	echo "conda-program: $*" >&2
	exit 1
}

(($# == 1 || $# == 2)) || die "usage: conda-program.sh NAME[=VERSION] [PROGRAM]"
package=$1
name=${2:-${package%%=*}}
dir=/var/tmp/kineshim-${package/=/-}
mkdir -p "$dir"
[[ -O $dir ]] || die "$dir belongs to another user: delete it"

if [[ ! -x $dir/$name ]]; then
	command -v micromamba >/dev/null ||
		die "$name comes from conda-forge: install micromamba (https://mamba.readthedocs.io)"
	echo "conda-program: $package from conda-forge, into $dir" >&2
	work=$(mktemp -d "$dir/new.XXXXXX")
	trap 'rm -rf "$work"' EXIT
	MAMBA_ROOT_PREFIX=$work/cache micromamba create -y -q -p "$work/env" \
		--override-channels -c conda-forge "$package" >&2 || die "$package was not installed"
	mv "$work/env/bin/$name" "$dir/$name"
fi

echo "$dir/$name"
