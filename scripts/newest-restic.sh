#!/usr/bin/env bash
# newest-restic.sh [COMMAND...] runs a command with conda-forge's newest restic first in PATH. Without
# a command, it prints that program's path. Debian 12's restic is the oldest that kineshim supports.
#
# The program stays in /var/tmp/kineshim-restic. Delete that directory to get a later release.
set -euo pipefail

restic=$("$(dirname "${BASH_SOURCE[0]}")/conda-program.sh" restic)

if (($# == 0)); then
	echo "$restic"
else
	PATH=$(dirname "$restic"):$PATH "$@"
fi
