#!/bin/sh
# Runs after the files are removed. deb passes remove, purge, upgrade and others, rpm the number of
# remaining versions. Only deb's purge deletes data, after asking. Without a terminal it keeps the
# data, unless KINESHIM_PURGE_DATA=yes is set or the data directory has a file named
# delete-on-purge.
set -e

name=@NAME@
data=/var/lib/$name
config=/etc/$name

# owns_user succeeds if the package has created the account. A person may log in under the same name.
owns_user() { [ "$(getent passwd "$name" | cut -d: -f6)" = "$data" ]; }

# sure succeeds if the data may be deleted.
sure() {
	[ "$KINESHIM_PURGE_DATA" = yes ] && return 0
	[ "$KINESHIM_PURGE_DATA" = no ] && return 1
	[ -e "$data/delete-on-purge" ] && return 0
	[ "$DEBIAN_FRONTEND" != noninteractive ] && [ -t 0 ] && [ -t 1 ] || return 1
	echo "$name: $data holds this node's data and identity ($(du -sh "$data" 2>/dev/null | cut -f1))."
	printf 'Type "delete %s" to delete it permanently; anything else keeps it: ' "$data"
	read -r answer || return 1
	[ "$answer" = "delete $data" ]
}

# empty succeeds if there is no data.
empty() {
	[ ! -d "$data" ] || [ -z "$(ls -A "$data" | grep -vx lost+found)" ]
}

# other_data_dir prints the configured data_dir, if it exists and isn't the default.
other_data_dir() {
	dir=$(sed -n 's/^data_dir:[[:space:]]*//p' "$config/$name.yaml" 2>/dev/null |
		sed "s/[[:space:]]#.*//; s/[[:space:]]*\$//; s/^[\"']//; s/[\"']\$//")
	[ -d "$dir" ] || return 0
	case "$(realpath "$dir")/" in
	"$(realpath -m "$data")"/*) ;;
	*) printf '%s\n' "$dir" ;;
	esac
}

# databases_in prints the applications' databases in a data directory. PostgreSQL is stopped, but
# its access rules have a line for each configured one.
databases_in() {
	sed -n 's/^local "\([a-z0-9_-]*\)" .*/\1/p' "$1/postgres/pg_hba.conf" 2>/dev/null | paste -sd ' ' -
}

# advise_export only applies if the data and its configuration are kept.
advise_export() {
	[ -n "$databases" ] || return 0
	echo "$name: to take the databases along, install and start kineshim again. If the other members are gone,"
	echo "$name: follow docs/recover/emergency.md to serve alone. Then run:"
	for database in $databases; do
		echo "  sudo shimctl database export $database $database.dump"
	done
}

# See preinst.sh.
[ "$name" != kineshim ] || rm -f /etc/postgresql-common/createcluster.d/kineshim-install.conf

if [ -d /run/systemd/system ]; then
	# After a downgrade with rpm. systemd marks an active timer or path unit as failed when its file is gone.
	for trigger in $(systemctl list-units --plain --no-legend "$name-*.timer" "$name-*.path" | cut -d' ' -f1); do
		[ -e "$(systemctl show --value -p FragmentPath "$trigger")" ] || systemctl stop "$trigger" || true
	done
	systemctl daemon-reload || true
fi
[ "$1" = purge ] || exit 0
rm -f "/etc/systemd/system/multi-user.target.wants/$name.service"

and_userdel=
! owns_user || and_userdel=" && userdel $name"
other=$(other_data_dir)
databases=$(databases_in "${other:-$data}")
if [ -n "$databases" ]; then
	echo "$name: ${other:-$data} has application databases, which are in no snapshot and not in k3s: $databases"
fi

# The package didn't create another data_dir, so it never deletes one. That data needs its
# configuration and its owner.
if [ -n "$other" ]; then
	echo "$name: kept: the data in $other. A purge never deletes another data_dir: delete it yourself."
	if [ "$KINESHIM_PURGE_DATA" != yes ]; then
		echo "$name: kept: its configuration and its user. To delete both: rm -r $config$and_userdel"
		advise_export
		exit 0
	fi
fi

if ! empty && ! sure; then
	echo "$name: kept: the data in $data, and its configuration in $config. To delete both: rm -r $data $config$and_userdel"
	advise_export
	exit 0
fi
# The directory may be a mount point, which stays, or a link to one.
if [ -d "$data" ] && ! find "$data/" -xdev -mindepth 1 -delete; then
	echo "$name: not all of $data could be deleted" >&2
fi
rmdir "$data" 2>/dev/null || rm -f "$data" 2>/dev/null || true
rm -rf "$config"
if [ "$name" = raftwitness ]; then
	rm -f /etc/systemd/system/raftwitness.service.d/low-port.conf
	rmdir /etc/systemd/system/raftwitness.service.d 2>/dev/null || true
fi
[ "$name" != kineshim ] || rm -rf --one-file-system /var/lib/kineshim-volumes /var/lib/kineshim-restart /etc/kineshim-volumes.conf || true
if owns_user; then
	userdel "$name" >/dev/null 2>&1 || true
fi
