#!/bin/sh
# Runs before the files are removed. deb passes remove or upgrade, rpm the number of remaining versions.
set -e

name=@NAME@

# The next version may be an older one, without these timers and path units. postinst.sh starts those
# that it has.
if [ "$1" = upgrade ] && [ -d /run/systemd/system ]; then
	# The path units are first, because they would start a stopped service again.
	for trigger in @PREFIX@/lib/systemd/system/"$name"-*.path @PREFIX@/lib/systemd/system/"$name"-*.timer; do
		unit=${trigger##*/}
		[ ! -e "$trigger" ] || systemctl stop "$unit" "${unit%.*}.service" || true
	done
fi

case "$1" in
remove | 0) ;;
*) exit 0 ;; # an upgrade: the service keeps running
esac
if [ -d /run/systemd/system ]; then
	systemctl stop "$name.service"
	# An upload and a rolling restart outlast the service.
	[ "$name" != kineshim ] || systemctl stop kineshim-volumes.service kineshim-restart.service || true
fi
# deb remembers until the purge whether the service was enabled, as it does with the configuration.
# After a reinstallation it therefore starts at boot again.
if [ "$1" = 0 ] && command -v systemctl >/dev/null; then
	systemctl disable "$name.service" >/dev/null 2>&1 || true
fi
