#!/usr/bin/env bash
# Builds packages in DIST from the binaries that make cross put there. The Makefile sets VERSION,
# ARCHS, FORMATS, DIST, MAINTAINER, and the programs NFPM and MANUAL.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
umask 022

# In deb and rpm, 0.3.0~dev sorts before 0.3.0, and a hyphen starts the package's revision.
version=${VERSION#v}
version=${version//-/\~}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# The same commit produces identical packages.
SOURCE_DATE_EPOCH=$(scripts/version.sh --time)
export SOURCE_DATE_EPOCH

# adapt_deb NAME ROOT adds and moves files as Debian's policy requires.
adapt_deb() {
	local name=$1 share=$2/usr/share
	mv "$share/zsh/site-functions" "$share/zsh/vendor-completions"
	printf '%s (%s) stable; urgency=medium\n\n  * Version %s. See CHANGELOG.md.\n\n -- %s  %s\n' "$name" "$version" \
		"$VERSION" "$MAINTAINER" "$(date -Rud "@$SOURCE_DATE_EPOCH")" | gzip -9n >"$share/doc/$name/changelog.gz"
	mkdir -p "$share/lintian/overrides"
	sed "s|@NAME@|$name|" deploy/packages/lintian-overrides >"$share/lintian/overrides/$name"
}

# adapt_rpm NAME ROOT adds the license, of which these systems have no shared copy.
adapt_rpm() { install -Dm 0644 LICENSE "$2/usr/share/licenses/$1/LICENSE"; }

# configuration NAME ARCH ROOT prints nfpm's configuration for the files below ROOT.
configuration() {
	local name=$1 arch=$2 root=$3
	cat "deploy/packages/$name.yaml"
	cat <<-END
		arch: ${arch/armv/arm}
		platform: linux
		version: "$version"
		version_schema: none
		priority: optional
		maintainer: '${MAINTAINER//\'/\'\'}'
		license: Apache-2.0
		rpm: {buildhost: localhost}
		scripts:
		  preinstall: $work/preinst.sh
		  postinstall: $work/postinst.sh
		  preremove: $work/prerm.sh
		  postremove: $work/postrm.sh
		contents:
	END
	# rpm only removes the directories that a package lists.
	find "$root" -mindepth 1 \( \
		-type d -regex ".*/usr/share/\(doc/\|licenses/\)?$name.*" -printf '  - {dst: "/%P", type: dir}\n' -o \
		-type f -path "$root/etc/*" -printf '  - {src: "%p", dst: "/%P", type: config}\n' -o \
		-type f -printf '  - {src: "%p", dst: "/%P"}\n' \) | LC_ALL=C sort
}

# make_package NAME ARCH FORMAT: the file's name has our name for the architecture, because deb
# calls both armv6 and armv7 armhf.
make_package() {
	local name=$1 arch=$2 format=$3 root=$work/root script
	local file=$DIST/${name}_${version}_$arch.$format
	rm -rf "$root"
	deploy/packages/stage.sh "$name" "$DIST/linux-$arch" "$root" /usr
	"adapt_$format" "$name" "$root"
	for script in preinst postinst prerm postrm; do
		sed "s|@NAME@|$name|g; s|@PREFIX@|/usr|g" "deploy/packages/$script.sh" >"$work/$script.sh"
	done
	configuration "$name" "$arch" "$root" >"$work/nfpm.yaml"
	"$NFPM" package --config "$work/nfpm.yaml" --packager "$format" --target "$file.new" >/dev/null
	mv "$file.new" "$file"
	echo "built $file"
}

for arch in $ARCHS; do
	for format in $FORMATS; do
		[[ $arch == armv6 ]] || make_package kineshim "$arch" "$format" # too slow for PostgreSQL
		make_package raftwitness "$arch" "$format"
	done
done
