# The second half of deploy/packages/test.sh, which sources it: make repository's result and its
# install.sh, with Debian's builds of apt, dnf and zypper. Empty rpms stand in for other
# distributions' packages, so that the dependencies are resolved against their names.
# shellcheck shell=bash disable=SC2154,SC2034

say "build the repositories"
apt_get install curl gpg dnf zypper || die "see $root/apt.log"
port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
export URL=http://127.0.0.1:$port/repository PASSPHRASE_FILE=$root/passphrase
python3 -m http.server --bind 127.0.0.1 --directory "$DIST" "$port" >"$root/http.log" 2>&1 &
server=$!

echo 'correct horse' >"$PASSPHRASE_FILE"
for key in own other; do
	keys=$(mktemp -d)
	gpg=(gpg --homedir "$keys" --batch --quiet --pinentry-mode loopback --passphrase-file "$PASSPHRASE_FILE")
	"${gpg[@]}" --quick-generate-key "$key key" rsa3072 sign never
	"${gpg[@]}" --armor --export-secret-keys >"$root/$key.asc"
	gpgconf --homedir "$keys" --kill all
	rm -r "$keys"
done
# publish KEY VERSION builds the repository, and prints its install.sh.
publish() { KEY=$root/$1.asc VERSION=$2 deploy/repository/build.sh >&2 && cat "$DIST/repository/install.sh"; }

# run_installer KEY ARGUMENT... runs the install.sh that has that key.
run_installer() { in_system sh -s - "${@:2}" <"$root/$1.sh" >"$root/installer.log" 2>&1; }
installs() { run_installer own "$@" || { tail -n 20 "$root/installer.log"; return 1; }; }
# fails_with TEXT KEY ARGUMENT...
fails_with() { ! run_installer "${@:2}" && grep -qi "$1" "$root/installer.log" || { tail "$root/installer.log"; return 1; }; }

# distribution NAME-VERSION... replaces the packages that the stand-in for a distribution offers.
distribution() {
	local dir=$DIST/distribution package
	rm -rf "$dir" "$system"/var/cache/{dnf,zypp}
	mkdir "$dir"
	for package; do
		printf 'name: %s\nversion: "%s"\nversion_schema: none\narch: all\n' "${package%-*}" "${package##*-}" >"$root/stand-in.yaml"
		"$NFPM" package --config "$root/stand-in.yaml" --packager rpm --target "$dir" >/dev/null
	done
	createrepo_c --quiet "$dir"
	for dir in yum.repos.d zypp/repos.d; do
		printf '[distribution]\nname=distribution\nbaseurl=%s\ngpgcheck=0\nautorefresh=1\n' "${URL%/*}/distribution" |
			install -D -m 644 /dev/stdin "$system/etc/$dir/distribution.repo"
	done
}

installed_version() {
	if [[ $manager == apt ]]; then
		in_system dpkg-query -W -f '${Version}' "$1"
	else
		in_system rpm -q --qf '%{VERSION}' "$1"
	fi
}

# test_manager SOURCE_FILE FORMAT
test_manager() {
	say "install.sh with $manager"
	rm -rf "$DIST/repository"
	publish other "$older" >"$root/other.sh"
	publish own "$older" >"$root/own.sh"
	expect "another key is refused" fails_with "not signed with this script's key" other raftwitness
	expect "and leaves no source behind" test ! -e "$system$1"

	local file=$DIST/repository/$2/amd64/raftwitness_${older}_amd64.$2
	cp "$file" "$root/intact"
	printf damaged | dd of="$file" bs=1 seek=100000 conv=notrunc status=none
	expect "a damaged package is refused" fails_with 'hash sum\|checksum\|digest' own raftwitness
	expect "and is not installed" test ! -e "$system/usr/bin/raftwitness"
	mv "$root/intact" "$file"

	for name in "${packages[@]}"; do
		expect "$name is installed" installs "$name"
		expect "in the repository's version" is "$(installed_version "$name")" "$older"
		expect "with its user" is "$(owner "/var/lib/$name")" "$name:$name 700"
		expect "and its service is enabled" test -L "$system/etc/systemd/system/multi-user.target.wants/$name.service"
	done
	expect "it can be run again" installs kineshim
	sleep 1 # HTTP compares modification times by the second
	publish own 0.0.2 >"$root/own.sh"
	expect "it upgrades" installs kineshim
	expect "to the newest version" is "$(installed_version kineshim)" 0.0.2
	expect "the service stays enabled" test -L "$system/etc/systemd/system/multi-user.target.wants/kineshim.service"
	expect "the older version stays available" test -e "$file"
}

# erase_rpms removes all rpms and keys.
erase_rpms() {
	in_system sh -c 'rpm -qa | xargs rpm -e'
	expect "the removal leaves no files" test ! -e "$system/usr/share/doc/kineshim"
	expect "and disables the service" test ! -L "$system/etc/systemd/system/multi-user.target.wants/kineshim.service"
}

manager=apt
test_manager /etc/apt/sources.list.d/kineshim.list deb

# The repository has only amd64, so the error names what the script has selected.
for machine in armhf:armv6l:armv6 armhf:armv7l:armv7 armhf:aarch64:armv7 arm64:aarch64:arm64; do
	IFS=: read -r dpkg uname arch <<<"$machine"
	printf '#!/bin/sh\necho %s\n' "$dpkg" | install /dev/stdin "$system/mock/dpkg" -D
	printf '#!/bin/sh\necho %s\n' "$uname" | install /dev/stdin "$system/mock/uname"
	PATH=/mock:$PATH expect "$dpkg on $uname gets $arch" fails_with "deb/$arch is unreachable" own raftwitness
done
expect "the purge" apt_get purge "${packages[@]}"

rm "$system/etc/debian_version"
install -D -m 644 /dev/stdin "$system/etc/dnf/vars/releasever" <<<1
# Debian's rpm keeps its database in the home directory, where zypper doesn't look.
install -D -m 644 /dev/stdin "$system/etc/rpm/macros" <<<'%_dbpath /var/lib/rpm'
manager=dnf
distribution gawk-5 shadow-utils-4.9 postgresql-{server,contrib}-16.4
test_manager /etc/yum.repos.d/kineshim.repo rpm
expect "it has Fedora's names for PostgreSQL" in_system rpm -q postgresql-server postgresql-contrib
mv "$DIST/repository" "$DIST/unreachable"
expect "dnf works without our repository" in_system dnf -q -y --refresh --setopt=skip_if_unavailable=0 makecache
mv "$DIST/unreachable" "$DIST/repository"
erase_rpms
distribution gawk-5 shadow-utils-4.9 postgresql-{server,contrib}-13.20
expect "PostgreSQL 13 is refused" fails_with "needs PostgreSQL 14 to 18" own kineshim
distribution gawk-5 shadow-utils-4.9 postgresql-{server,contrib}-19.0
expect "PostgreSQL 19 is refused" fails_with "needs PostgreSQL 14 to 18" own kineshim
in_system rpm -e --allmatches gpg-pubkey # zypper accepts every key that rpm has

rm "$system/usr/bin/dnf"
manager=zypper
distribution filesystem-1 gawk-5 shadow-4.8 postgresql-{server,contrib}-19.0 postgresql17-{server,contrib}-17.2
in_system sh -c 'rpm -i /packages/distribution/filesystem*' # zypper can't cache an empty rpm database
test_manager /etc/zypp/repos.d/kineshim.repo rpm
expect "it has openSUSE's names" in_system rpm -q shadow postgresql17-server postgresql17-contrib
erase_rpms
