#!/bin/sh
# Runs after the installation. deb passes "configure", rpm the number of installed versions.
set -e

name=@NAME@
data=/var/lib/$name
config=/etc/$name
doc=@PREFIX@/share/doc/$name

# start_triggers starts the timers and path units of a service that is already running. One may be masked.
start_triggers() {
	[ -d /run/systemd/system ] && systemctl is-active --quiet "$name.service" || return 0
	for trigger in @PREFIX@/lib/systemd/system/"$name"-*.path @PREFIX@/lib/systemd/system/"$name"-*.timer; do
		[ ! -e "$trigger" ] || systemctl start "${trigger##*/}" || true
	done
}

case "$1" in
configure | 1 | 2) ;;
abort-upgrade)
	start_triggers
	exit 0
	;;
*) exit 0 ;;
esac

# See preinst.sh.
[ "$name" != kineshim ] || rm -f /etc/postgresql-common/createcluster.d/kineshim-install.conf

if ! getent passwd "$name" >/dev/null; then
	group=--user-group
	if getent group "$name" >/dev/null; then # a purge leaves it if it has other members
		group="--gid=$name"
	fi
	useradd --system "$group" --home-dir "$data" --no-create-home --shell /usr/sbin/nologin "$name"
fi
# The service's user owns the data directory, and also becomes the owner of what root creates in it.
# Existing data isn't changed.
if [ ! -d "$data" ]; then
	install -d -m 0700 -o "$name" -g "$name" "$data"
fi
# The configuration may contain passwords: it belongs to root, and only the service can read it.
install -d -m 0750 -o root -g "$name" "$config"

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
fi
start_triggers
# The service is enabled at the first installation only. Without a configuration it doesn't start. An
# upgrade doesn't restart it, because that is a switchover, for which the operator chooses the time.
if [ "$1" = 1 ] || { [ "$1" = configure ] && [ -z "$2" ]; }; then
	if command -v systemctl >/dev/null; then
		systemctl enable "$name.service" >/dev/null 2>&1 || echo "$name: systemctl enable $name failed: run it yourself" >&2
	fi
	if [ -n "$KINESHIM_SETUP_FOLLOWS" ]; then
		: # install.sh runs init or join next
	elif [ ! -e "$config/$name.yaml" ]; then
		case "$name" in
		kineshim) echo "kineshim: installed. Next, as root: kineshim init --k3s on the first server, then the printed command on the second; see $doc/docs/start/quickstart.md" ;;
		*) echo "$name: installed. Next, as root: the command that kineshim init prints; see $doc/docs/start/quickstart.md" ;;
		esac
	elif [ -d /run/systemd/system ] && ! systemctl is-active --quiet "$name.service"; then
		echo "$name: installed again, with its old configuration and data. To start it: systemctl start $name"
	fi
elif [ -d /run/systemd/system ] && systemctl is-active --quiet "$name.service"; then
	echo "$name: the old version runs until it is restarted. Once all three machines have the new packages, run sudo systemctl restart raftwitness on the witness, and then sudo shimctl maintenance restart on a server. See $doc/docs/operate/upgrade.md"
fi
