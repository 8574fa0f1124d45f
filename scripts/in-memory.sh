#!/usr/bin/env bash
# Runs a command with /tmp in memory: in-memory.sh COMMAND...
#
# The tests start hundreds of PostgreSQL servers, which would mostly wait for the disk, needlessly:
# power cuts are tested on separate disks. So the command gets a mount namespace in which /tmp is a
# tmpfs, empty except for the existing directories. Without root, or with less than 16 GiB of free
# memory, the command runs unchanged.
#
# A killed PostgreSQL leaks shared memory, which only a later start in the same directory removes.
# Linux allows 4,096 segments, after which no PostgreSQL starts. So the command gets its own shared
# memory, of both kinds, which is freed when it exits.
set -euo pipefail

least=$((16 << 20)) # KiB
free=$(awk '$1 == "MemAvailable:" {print $2}' /proc/meminfo)
if ((EUID != 0 || free < least)) || ! unshare --mount --ipc true 2>/dev/null; then
	exec "$@"
fi
if [[ -z ${KINESHIM_NAMESPACE:-} ]]; then
	failed=/tmp/kineshim-failed # what a failed test leaves stays on the disk
	mkdir -p "$failed"
	exec {used}<"$failed"
	flock --shared "$used"
	status=0
	KINESHIM_NAMESPACE=1 unshare --mount --ipc --propagation private "$0" "$@" {used}<&- || status=$?
	if flock --exclusive --nonblock "$used"; then # no other run uses it
		rmdir "$failed" 2>/dev/null || true
	fi
	exit "$status"
fi
unset KINESHIM_NAMESPACE # tests scan the directories with this prefix

# Our copy of another run's mounts would keep its loop devices busy, and fail its cleanup.
for lab in /tmp/kslab-*; do
	umount --lazy "$lab" 2>/dev/null || true # it may be gone, or not mounted
done

below=$(mktemp -d /var/tmp/kineshim-below.XXXXXX)
mount --bind /tmp "$below"
mount -t tmpfs -o "mode=1777,size=$((free * 3 / 4))k" kineshim /tmp
mount -t tmpfs -o mode=1777 kineshim /dev/shm
for dir in "$below"/*/; do
	dir=$(basename "$dir")
	if [[ ! -L $below/$dir ]]; then
		mkdir -p "/tmp/$dir"
		if ! why=$(mount --bind "$below/$dir" "/tmp/$dir" 2>&1); then
			if [[ -d $below/$dir ]]; then
				echo "$why" >&2
				exit 1
			fi
			rmdir "/tmp/$dir" # it was just removed
		fi
	fi
done
umount "$below"
rmdir "$below"
cd "$PWD" # the old location is hidden by the new /tmp
exec "$@"
