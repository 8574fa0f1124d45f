#!/usr/bin/env bash
# with-backup-servers.sh COMMAND... runs tests that start SeaweedFS, rclone or OpenSSH, on loopback.
#
# SeaweedFS and rclone come from conda-forge and stay in /var/tmp/kineshim-backup-servers, for the
# next run. BACKUP_SERVERS names a prefix that already has bin/weed and bin/rclone.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

die() {
	echo "with-backup-servers: $*" >&2
	exit 1
}

prefix=$(realpath -m "${BACKUP_SERVERS:-/var/tmp/kineshim-backup-servers}")
if [[ ! -x $prefix/bin/weed || ! -x $prefix/bin/rclone ]]; then
	[[ -z ${BACKUP_SERVERS:-} ]] || die "$prefix lacks bin/weed or bin/rclone"
	command -v micromamba >/dev/null ||
		die "SeaweedFS and rclone come from conda-forge: install micromamba (https://mamba.readthedocs.io)"
	echo "with-backup-servers: SeaweedFS and rclone from conda-forge, into $prefix" >&2
	cache=$(mktemp -d "$prefix.XXXXXX")
	trap 'rm -rf "$cache"' EXIT
	rm -rf "$prefix"
	MAMBA_ROOT_PREFIX=$cache micromamba create -y -q -p "$prefix" \
		--override-channels -c conda-forge seaweedfs rclone >&2 ||
		die "SeaweedFS and rclone were not installed"
fi

# Not installed from here, because the package starts a server that listens on all addresses.
sshd=$(PATH=$PATH:/usr/sbin command -v sshd) || die "sshd is missing: apt-get install openssh-server"

export KINESHIM_WEED=$prefix/bin/weed KINESHIM_RCLONE=$prefix/bin/rclone KINESHIM_SSHD=$sshd KINESHIM_LONG=1
"$@"
