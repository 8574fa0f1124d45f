#!/usr/bin/env bash
# make install and make uninstall: install-tree.sh install|uninstall NAME...
#
# It installs the packages' files (stage.sh) and runs the packages' scripts. The Makefile sets
# PREFIX, DESTDIR, BIN and MANUAL.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
umask 022

readonly action=$1 prefix=${PREFIX%/} destdir=${DESTDIR%/}
readonly units=$prefix/lib/systemd/system
shift

die() { echo "make $action: $*" >&2; exit 1; }

# on_system succeeds if this machine's users and services are to be changed too.
on_system() { [[ -z $destdir ]] && ((EUID == 0)); }

# needs_links succeeds if systemd doesn't look for units below the prefix.
needs_links() { on_system && [[ $prefix != /usr && $prefix != /usr/local ]]; }

# run_script NAME SCRIPT ARGUMENT runs one of the packages' scripts, with rpm's argument: the number
# of versions that are installed afterwards, or 2 for an upgrade.
run_script() {
	on_system || return 0
	sh -c "$(sed "s|@NAME@|$1|g; s|@PREFIX@|$prefix|g" "deploy/packages/$2.sh")" "$2" "$3"
}

# manifest NAME prints the path of the list of installed files.
manifest() { echo "$destdir$prefix/share/doc/$1/installed-files"; }

refuse_package() {
	on_system || return 0
	if [[ $(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null) == installed ]] ||
		{ [[ ! -e /etc/debian_version ]] && rpm -q "$1" &>/dev/null; }; then
		die "the package $1 is installed. Upgrade that, or remove it first; removing it keeps the data"
	fi
}

remove_files() { while read -r file; do rm -f "$destdir$file"; done; }

install_one() {
	local name=$1 root=$work/$1 list=$work/$1.list manifest file versions=2
	manifest=$(manifest "$name")
	run_script "$name" preinst 2
	deploy/packages/stage.sh "$name" "$BIN" "$root" "$prefix"
	[[ -n $destdir ]] || ((EUID == 0)) || rm -rf "${root:?}/etc"
	find "$root" -type f -printf '/%P\n' | LC_ALL=C sort >"$list"
	while read -r file; do
		[[ $file != /etc/* || ! -e $destdir$file ]] || continue # it may have been edited
		# A rename, because the service may be running, and may restart at any time.
		install -D -m "$(stat -c %a "$root$file")" "$root$file" "$destdir$file.new"
		mv -f "$destdir$file.new" "$destdir$file"
	done <"$list"
	if [[ -e $manifest ]]; then
		LC_ALL=C comm -23 "$manifest" "$list" | remove_files
	else
		versions=1
	fi
	! needs_links || systemctl --quiet link "$units/$name"*.*
	if needs_links && [[ $name == kineshim ]]; then
		mkdir -p /etc/systemd/system/{cri-containerd-.scope,k3s.service}.d
		ln -sf "$units/k3s.service.d/kineshim-volumes.conf" /etc/systemd/system/k3s.service.d/
		ln -sf "$units/cri-containerd-.scope.d/kineshim.conf" /etc/systemd/system/cri-containerd-.scope.d/
	fi
	run_script "$name" postinst "$versions"
	cp "$list" "$manifest" # last, so that a repeated first installation still enables the service
	echo "installed $name in $destdir$prefix"
}

uninstall_one() {
	local name=$1 manifest
	manifest=$(manifest "$name")
	if [[ ! -e $manifest ]]; then
		echo "$name is not installed in $destdir$prefix"
		return
	fi
	if [[ -e $units/$name.service ]]; then # unless an interrupted run got further
		run_script "$name" prerm 0
		! needs_links || find /etc/systemd/system -lname "$units/*$name*" -delete
	fi
	remove_files <"$manifest"
	rm "$manifest"
	find "${manifest%/*}" -type d -empty -delete
	[[ ! -d $destdir$prefix/share/$name ]] || rmdir --ignore-fail-on-non-empty "$destdir$prefix/share/$name"
	rmdir "$destdir"{"$prefix/lib",/etc}/systemd/system/{cri-containerd-.scope,k3s.service}.d 2>/dev/null || true # if empty
	run_script "$name" postrm 0
	echo "removed $name from $destdir$prefix"
	! on_system || echo "kept: its user, its data in /var/lib/$name, and its configuration in /etc/$name"
}

# It is written into units and scripts.
[[ $PREFIX =~ ^/[A-Za-z0-9_./+-]*$ ]] || die "PREFIX=$PREFIX must be an absolute path of letters, digits and _.+-"
existing=$destdir$prefix/bin
until [[ -e $existing ]]; do existing=$(dirname "$existing"); done
[[ -w $existing ]] || die "$existing is not writable. Run: make build && sudo make $action"
for name; do
	[[ $name == kineshim || $name == raftwitness ]] || die "ONLY=$name must be kineshim or raftwitness"
	[[ $action == uninstall && ! -e $(manifest "$name") ]] || refuse_package "$name"
done

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
for name; do
	"${action}_one" "$name"
done
if [[ $action == install && -z $destdir ]] && ! on_system; then
	echo "Only the files were installed. The users and the services need root."
fi
