#!/usr/bin/env bash
# Tests the packages and their repositories as root, in a separate Debian from debootstrap:
# test.sh ROOT, with the environment of build.sh. ROOT/base is the unmodified Debian, which is
# created once and kept. ROOT/system is the one under test. It is recreated each time, and left for
# inspection.
#
# A chroot has no running systemd. The site lab (integration/site) tests the running services.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

readonly root=$1 binaries=$DIST/linux-amd64
readonly base=$root/base system=$root/system debian=${DEBIAN:-bookworm} packages=(kineshim raftwitness)
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8
export DIST=$system/packages ARCHS=amd64 FORMATS="deb rpm"
failures=0 server=

say() { printf '== %s\n' "$*"; }
die() { printf 'packages-test: %s\n' "$*" >&2; exit 1; }
fail() { printf 'FAILED: %s\n' "$*" >&2; failures=$((failures + 1)); }

# expect WHAT COMMAND... counts a failure if the command fails.
expect() {
	local what=$1
	shift
	if "$@"; then echo "ok: $what"; else fail "$what"; fi
}
refuse() { ! "$@"; }
is() { [[ $1 == "$2" ]] || { echo "  is: $1"; return 1; }; }

in_system() { HOME=/root chroot "$system" "$@"; }
owner() { in_system stat -c '%U:%G %a' "$1"; }
# score NAME succeeds if systemd rates the unit's exposure at 2.5 or less.
score() {
	in_system systemd-analyze security --offline=true --threshold=25 --no-pager "/usr/lib/systemd/system/$1.service" >"$root/$1.security" 2>&1
}
# cluster_sum covers the distribution's own cluster.
cluster_sum() { in_system sh -c 'find /var/lib/postgresql /etc/postgresql -type f -exec sha256sum {} + | sort | sha256sum'; }
apt_get() { in_system apt-get -y --no-install-recommends -o Dpkg::Use-Pty=0 "$@" >>"$root/apt.log" 2>&1 || { tail -20 "$root/apt.log" >&2; return 1; }; }
# install_version VERSION NAME... installs package files.
install_version() {
	local version=$1 names=("${@:2}")
	names=("${names[@]/#//packages/}")
	apt_get install "${names[@]/%/_${version}_amd64.deb}"
}

cleanup() {
	[[ -z $server ]] || kill "$server"
	for m in "$system/proc" "$system/var/lib/kineshim"; do mountpoint -q "$m" && umount -l "$m"; done
	return 0
}

((EUID == 0)) || die "run it as root"
for c in debootstrap lintian python3 gpg apt-ftparchive rpmsign createrepo_c; do
	command -v "$c" >/dev/null || die "$c is missing: apt-get install debootstrap lintian python3 gpg apt-utils rpm createrepo-c"
done
mkdir -p "$root"
: >"$root/apt.log"
if [[ ! -e $base/etc/debian_version ]]; then
	say "make a Debian $debian in $base"
	rm -rf "$base.new"
	debootstrap --variant=minbase --include=systemd,ca-certificates "$debian" "$base.new" >"$root/debootstrap.log" || die "see $root/debootstrap.log"
	mv "$base.new" "$base"
fi
mountpoint -q "$system/proc" && umount -l "$system/proc"
rm -rf "$system"
cp -a "$base" "$system"
trap cleanup EXIT
mount -t proc proc "$system/proc"
[[ -e $system/dev/null ]] || mknod -m 666 "$system/dev/null" c 1 3
install -d -m 1777 "$system/dev/shm" # PostgreSQL's shared memory
cp /etc/resolv.conf "$system/etc/resolv.conf"
cp /etc/hosts "$system/etc/hosts"
[[ -d /etc/apt/apt.conf.d ]] && grep -hri '^Acquire::http' /etc/apt/apt.conf.d >"$system/etc/apt/apt.conf.d/90proxy" || true
for ca in /usr/local/share/ca-certificates/*.crt; do [[ -e $ca ]] && cp "$ca" "$system/usr/local/share/ca-certificates/"; done
in_system update-ca-certificates >/dev/null 2>&1 || true
printf '#!/bin/sh\nexit 101\n' >"$system/usr/sbin/policy-rc.d"
chmod 0755 "$system/usr/sbin/policy-rc.d"

say "build the packages, in two versions"
mkdir -p "$DIST"
cp -r "$binaries" "$DIST/"
for v in 0.0.2-dev.20260101000000+0123abcd 0.0.2; do VERSION=$v deploy/packages/build.sh; done
readonly older=0.0.2~dev.20260101000000+0123abcd
expect "lintian finds no errors" lintian --allow-root --fail-on error "$DIST"/*_0.0.2_amd64.deb

say "install"
apt_get update || die "apt-get update: see $root/apt.log"
install_version "$older" "${packages[@]}" || die "they do not install"
expect "Debian has created no PostgreSQL cluster" is "$(in_system pg_lsclusters --no-header)" ""
expect "but it may create one later" is "$(in_system pg_conftool /etc/postgresql-common/createcluster.conf show -s create_main_cluster)" ""
in_system sh -c 'pg_createcluster "$(ls /usr/lib/postgresql)" main' >>"$root/apt.log"
before=$(cluster_sum)
for name in "${packages[@]}"; do
	expect "$name's data directory is its user's" is "$(owner /var/lib/$name)" "$name:$name 700"
	expect "$name's configuration is root's, and readable for it" is "$(owner /etc/$name)" "root:$name 750"
	expect "$name.service is enabled" test -L "$system/etc/systemd/system/multi-user.target.wants/$name.service"
	expect "systemd-analyze finds no fault in $name.service" is "$(in_system systemd-analyze verify $name.service 2>&1)" ""
	expect "$name's scripts have no placeholder left" \
		is "$(grep -h '@[A-Z]*@' "$system/var/lib/dpkg/info/$name".{pre,post}{inst,rm} 2>&1)" ""
	expect "$name.service is hardened" score "$name"
	tail -1 "$root/$name.security"
done
for program in kineshim/licenses/kineshim kineshim/licenses/shimctl raftwitness/licenses/raftwitness; do
	expect "${program##*/} has the licenses of its modules" grep -q '^github.com/hashicorp/raft v' "$system/usr/share/doc/$program.txt"
done
for unit in kineshim.service k3s.service; do
	expect "needrestart leaves $unit alone" in_system perl -e 'our %nrconf; do "/etc/needrestart/conf.d/kineshim.conf"; die $@ if $@;
		exit !grep { $ARGV[0] =~ $_ && !$nrconf{override_rc}{$_} } keys %{$nrconf{override_rc}}' "$unit"
done

say "upgrade, remove, install again, purge"
install -D /dev/stdin "$system/var/lib/kineshim/pgdata/PG_VERSION" <<<15
printf 'node: node1\ndata_dir: /var/lib/kineshim\n' >"$system/etc/kineshim/kineshim.yaml"
touch "$system/var/lib/kineshim/identity.json"
expect "a member without accept_plain_text refuses the upgrade" refuse install_version 0.0.2 kineshim
expect "and keeps its version" is "$(in_system dpkg-query -W -f '${Version} ${db:Status-Status}' kineshim)" "$older installed"
echo 'accept_plain_text: true' >>"$system/etc/kineshim/kineshim.yaml"
expect "a release replaces a development version" install_version 0.0.2 "${packages[@]}"
expect "the removal" apt_get remove "${packages[@]}"
expect "the program is gone" test ! -e "$system/usr/bin/kineshim"
expect "the data are there" test -s "$system/var/lib/kineshim/pgdata/PG_VERSION"
expect "the configuration is there" test -s "$system/etc/kineshim/kineshim.yaml"
expect "the second installation" install_version 0.0.2 "${packages[@]}"
expect "installed again, it starts with the machine" test -L "$system/etc/systemd/system/multi-user.target.wants/kineshim.service"

install -D /dev/stdin "$system/var/lib/kineshim/postgres/pg_hba.conf" <<<'local "shop" "clerk" scram-sha-256'
in_system dpkg --purge kineshim >"$root/purge.log" 2>&1 </dev/null || fail "the purge that asks nobody"
expect "where nobody can be asked, the data are kept" test -s "$system/var/lib/kineshim/pgdata/PG_VERSION"
expect "and it says where" grep -q 'kept: the data in /var/lib/kineshim' "$root/purge.log"
expect "and how to export the databases" grep -q 'database export shop shop.dump' "$root/purge.log"
# purge_by ANSWER purges on a terminal, and types the answer.
purge_by() {
	install_version 0.0.2 kineshim || return 1
	{ sleep 1; printf '%s\n' "$1"; sleep 1; } | script -qec "env DEBIAN_FRONTEND=dialog chroot $system dpkg --purge kineshim" "$root/purge.log" >/dev/null
}
expect "purge at a terminal, answer no" purge_by no
expect "it has asked" grep -q 'Type "delete /var/lib/kineshim"' "$root/purge.log"
expect "the data are kept" test -s "$system/var/lib/kineshim/pgdata/PG_VERSION"
in_system usermod -aG kineshim daemon # so the group outlives the purge, and the next installation finds it
mount --bind "$system/var/lib/kineshim" "$system/var/lib/kineshim" # simulates a separate file system
expect "purge at a terminal, answer delete, of a file system of its own" purge_by "delete /var/lib/kineshim"
expect "the data are gone" test -z "$(ls -A "$system/var/lib/kineshim")"
expect "it has named the databases" grep -q 'has application databases.*: shop' "$root/purge.log"
expect "it advises no export of deleted data" refuse grep -q 'database export' "$root/purge.log"
expect "nothing starts it" test ! -L "$system/etc/systemd/system/multi-user.target.wants/kineshim.service"
umount "$system/var/lib/kineshim"
install_version 0.0.2 kineshim || fail "the third installation"
install -D /dev/stdin "$system/srv/other data/pgdata/PG_VERSION" <<<15
echo 'data_dir: "/srv/other data" # a larger disk' >"$system/etc/kineshim/kineshim.yaml"
expect "purge with another data_dir" in_system dpkg --purge kineshim </dev/null
expect "its data is kept" test -s "$system/srv/other data/pgdata/PG_VERSION"
expect "its configuration is kept" test -s "$system/etc/kineshim/kineshim.yaml"
expect "its user is kept" in_system getent passwd kineshim
rm -r "$system/srv/other data"
install_version 0.0.2 kineshim || fail "the fourth installation"
expect "purge of what is empty asks nothing" in_system dpkg --purge kineshim </dev/null
expect "its directory is gone" test ! -e "$system/var/lib/kineshim"
expect "the configuration is gone" test ! -e "$system/etc/kineshim"
expect "the user is gone" refuse in_system getent passwd kineshim
touch "$system/var/lib/raftwitness/delete-on-purge"
in_system dpkg --purge raftwitness >"$root/purge.log" 2>&1 </dev/null || fail "the purge of the witness"
expect "a file says that the data may go" test ! -e "$system/var/lib/raftwitness"
in_system useradd --create-home raftwitness
expect "a person's account isn't adopted" refuse install_version 0.0.2 raftwitness 2>/dev/null
rename=$(sed -n '/usermod --login/{s/sudo //g; s/NEW_NAME/person/g; p}' "$root/apt.log" | tail -1)
expect "the printed remedy runs" in_system sh -c "$rename"
expect "the installation after that remedy" install_version 0.0.2 raftwitness
expect "the service has a system account" test "$(in_system id -u raftwitness)" -lt 1000
# Earlier releases adopted such an account.
in_system sh -c 'userdel raftwitness && usermod --login raftwitness person && groupmod --new-name raftwitness person'
expect "an upgrade with an adopted account" apt_get install --reinstall /packages/raftwitness_0.0.2_amd64.deb
expect "purge beside a person's account" in_system dpkg --purge raftwitness </dev/null
expect "that account was kept" in_system userdel --remove raftwitness
expect "the distribution's own cluster is as it was" is "$(cluster_sum)" "$before"

source deploy/repository/test.sh

((failures == 0)) || die "$failures failures; logs in $root"
say "all is well; logs in $root"
