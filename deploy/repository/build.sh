#!/usr/bin/env bash
# Adds this version's packages in DIST to DIST/repository, signs it, and writes its install.sh.
# Versions that are already there stay, so that machines can roll back. With --check, it only checks
# its parameters. The Makefile sets URL, KEY, PASSPHRASE_FILE, VERSION, ARCHS, FORMATS and DIST.
#
# Each format and architecture has a repository of its own, such as deb/armv6, because apt can't
# tell armv6 from armv7.
set -euo pipefail
umask 022

here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
readonly here url=${URL%/} repository=$DIST/repository
version=${VERSION#v}
version=${version//-/\~}

die() { echo "make repository: $*" >&2; exit 1; }
need() { command -v "$1" >/dev/null || die "$1 is missing: apt-get install $2"; }

# It is written into a script, into apt's and dnf's sources, and into commands that operators paste.
[[ $url =~ ^https?://[A-Za-z0-9][A-Za-z0-9._~:/%+-]*$ ]] ||
	die "set URL to the http:// or https:// address at which you will publish it, without a query or a password"
[[ -f $KEY && -r $KEY ]] || die "set KEY to a file from gpg --export-secret-keys; see docs/reference/repository.md"
need gpg gpg
[[ $FORMATS != *deb* ]] || need apt-ftparchive apt-utils
[[ $FORMATS != *rpm* ]] || { need rpmsign rpm && need createrepo_c createrepo-c; }

work=$(mktemp -d)
export GNUPGHOME=$work
trap 'gpgconf --kill gpg-agent; rm -rf "$work"' EXIT
printf '%s\n' batch yes quiet 'pinentry-mode loopback' 'digest-algo SHA256' \
	"passphrase-file $(realpath "${PASSPHRASE_FILE:-/dev/null}")" >"$work/gpg.conf"
gpg --import "$KEY" || die "KEY=$KEY is not an OpenPGP key"
fingerprint=$(gpg --list-secret-keys --with-colons | awk -F: '$1 == "sec" {getline; print $10}')
[[ $fingerprint =~ ^[0-9A-F]+$ ]] || die "KEY=$KEY must contain exactly one secret key: gpg --export-secret-keys NAME"
gpg --sign </dev/null >/dev/null || die "can't sign with KEY=$KEY. If it has a passphrase, set PASSPHRASE_FILE"
[[ ${1:-} != --check ]] || exit 0

index_deb() {
	# Many web servers and object stores mishandle ./ in a path.
	apt-ftparchive packages . | sed 's|^Filename: \./|Filename: |' >Packages
	gzip -9nkf Packages
	rm -f InRelease
	apt-ftparchive -o APT::FTPArchive::Release::Origin=kineshim -o APT::FTPArchive::Release::Label=kineshim \
		release . >"$work/Release"
	gpg --clearsign --output InRelease "$work/Release"
}

index_rpm() {
	# All of them, because the key may have changed.
	rpmsign --define "__gpg $(command -v gpg)" --define "_gpg_name $fingerprint" --resign ./*.rpm \
		>"$work/log" 2>&1 </dev/null || die "rpmsign failed: $(<"$work/log")"
	createrepo_c --quiet .
	gpg --armor --detach-sign repodata/repomd.xml
}

for format in $FORMATS; do
	for arch in $ARCHS; do
		mkdir -p "$repository/$format/$arch"
		cp "$DIST"/*_"${version}_$arch.$format" "$repository/$format/$arch/"
		(cd "$repository/$format/$arch" && "index_$format")
	done
done

gpg --armor --export-options export-minimal --export "$fingerprint" >"$repository/key.asc"
sed -e "s|@URL@|$url|" -e "/^@KEY@\$/{r $repository/key.asc" -e 'd}' "$here/install.sh" >"$repository/install.sh"
echo "built $repository, signed with $fingerprint. Publish it at $url"
