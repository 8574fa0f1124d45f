#!/usr/bin/env bash
# Runs shellcheck on every shell script that isn't exempt.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# These are older than the check. Remove a script from the list once it passes, and add none.
exempt=(
	deploy/ansible/roles/kineshim/files/inspect.sh
	deploy/fence/fence_plug
	deploy/oci/test.sh
	deploy/packages/build.sh
	deploy/packages/install-tree.sh
	deploy/packages/postinst.sh
	deploy/packages/postrm.sh
	deploy/packages/preinst.sh
	deploy/packages/prerm.sh
	deploy/packages/stage.sh
	deploy/packages/test.sh
	deploy/repository/build.sh
	deploy/repository/install.sh
	deploy/repository/test.sh
	integration/e2e/controlplane/run.sh
	integration/engine/kubernetes/run.sh
	integration/site/get-k3s.sh
	integration/site/host.sh
	scripts/build-commit.sh
	scripts/clean.sh
	scripts/fuzz.sh
	scripts/in-memory.sh
	scripts/kubernetes-tree.sh
	scripts/postgres-test.sh
	scripts/postgres-tree.sh
	scripts/postgres-upgrade-test.sh
	scripts/setup.sh
	scripts/site-files.sh
	scripts/site-test.sh
	scripts/test-lib.sh
	scripts/version.sh
	scripts/wording.sh
)

if ! command -v shellcheck >/dev/null; then
	echo "shellcheck is missing: install your distribution's package shellcheck" >&2
	exit 1
fi

# A script has the extension .sh, or names a shell in its first line.
scripts=$(git grep --untracked -InE -m1 '' -- . "${exempt[@]/#/:!}" |
	sed -nE 's/^([^:]*\.sh):1:.*/\1/p; t; s/^([^:]*):1:#!.*[/ ](ba|da)?sh( .*)?$/\1/p')
xargs -r -d '\n' shellcheck --external-sources <<<"$scripts"
