#!/usr/bin/env bash
# Prints the version of these sources or, with --time, the time of their commit in Unix seconds.
#
# The file VERSION has a release's number (0.3.0), or the next one's with -dev. A development
# version also names its commit, after the commit's time, so that later commits sort higher:
# 0.3.0-dev.20261227043837+7567b7ae. Uncommitted changes add "dirty". Tags and history aren't used,
# so a shallow clone and a git archive report the same version as a full clone.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The checkout may belong to another user, as in sudo make install.
git() { command git --no-optional-locks -c safe.directory="$(pwd -P)" "$@"; }

stamp='$Format:%H %ct$' # git archive fills this in: see .gitattributes
dirty=
if [[ $stamp == '$'* ]]; then
	if [[ -e .git ]] && stamp=$(git log -1 --no-show-signature --format='%H %ct'); then
		dirty=$(git status --porcelain --untracked-files=no -- ':!scripts/releasecheck/results.tsv')
	else
		stamp="unknown $(stat -c %Y VERSION)" # a plain copy of the files, or there is no git
	fi
fi
read -r commit time <<<"$stamp"
if [[ ${1:-} == --time ]]; then
	echo "$time"
	exit
fi

version=$(tr -d '[:space:]' <VERSION)
if [[ ! $version =~ ^[0-9]+\.[0-9]+\.[0-9]+(-dev|-rc[0-9]+)?$ ]]; then
	echo "the file VERSION has \"$version\": write a version such as 1.2.0, 1.2.0-rc1 or 1.2.0-dev" >&2
	exit 1
fi
if [[ $version == *-dev && $commit != unknown ]]; then
	echo "$version.$(date -ud "@$time" +%Y%m%d%H%M%S)+${commit:0:8}${dirty:+.dirty}"
else
	echo "$version${dirty:++dirty}"
fi
