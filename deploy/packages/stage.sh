#!/usr/bin/env bash
# Writes the files of kineshim or raftwitness below an empty directory. This is the one list of
# files: the debs, the rpms and make install all take theirs from here.
#
# usage: stage.sh NAME BINARIES ROOT PREFIX, with MANUAL set to the program from scripts/manual
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
umask 022

readonly name=$1 binaries=$2 root=$3 prefix=$4
readonly doc=$prefix/share/doc/$name

# put PATH [MODE] writes standard input to the path.
put() {
	mkdir -p "$root${1%/*}"
	cat >"$root$1"
	chmod "${2:-0644}" "$root$1"
}
# relocate adapts the paths in a file to the prefix.
relocate() { sed -E "s#/usr/(bin/(kineshim|shimctl|raftwitness)|share/doc/)#$prefix/\1#g" "$1"; }

programs=("$name")
[[ $name == raftwitness ]] || programs+=(shimctl)
for program in "${programs[@]}"; do
	put "$prefix/bin/$program" 0755 <"$binaries/$program"
	put "$doc/licenses/$program.txt" <"$binaries/$program.licenses"
	"$MANUAL" man "$program" <"docs/reference/$program.md" | gzip -9n | put "$prefix/share/man/man1/$program.1.gz"
	"$MANUAL" bash "$program" | put "$prefix/share/bash-completion/completions/$program"
	"$MANUAL" zsh "$program" | put "$prefix/share/zsh/site-functions/_$program"
	"$MANUAL" fish "$program" | put "$prefix/share/fish/vendor_completions.d/$program.fish"
done

for unit in deploy/systemd/"$name"*.*; do
	relocate "$unit" | put "$prefix/lib/systemd/system/${unit##*/}"
done
# For system images, where postinst.sh doesn't run: systemd creates the user at the first boot.
echo "u $name - - /var/lib/$name" | put "$prefix/lib/sysusers.d/$name.conf"

# The manual keeps its paths, which messages and the README cite.
for page in CHANGELOG.md docs/README.md docs/*/*; do
	put "$doc/$page" <"$page"
done
put "$doc/copyright" <deploy/packages/copyright
put "$doc/examples/$name.yaml" <"deploy/packages/examples/$name.yaml"

if [[ $name == kineshim ]]; then
	# The documents for contributors aren't shipped.
	sed -E 's/\[([A-Z]+\.md)\]\(\1\)/\1 in the source/g' README.md | put "$doc/README.md"
	for file in deploy/prometheus/*; do
		put "$doc/examples/${file##*/}" <"$file"
	done
	put "$prefix/share/kineshim/fence_plug" 0755 <deploy/fence/fence_plug
	put "$prefix/lib/systemd/system/cri-containerd-.scope.d/kineshim.conf" <deploy/systemd/containers.conf
	relocate deploy/systemd/k3s.conf | put "$prefix/lib/systemd/system/k3s.service.d/kineshim-volumes.conf"
	relocate deploy/packages/needrestart.conf | put /etc/needrestart/conf.d/kineshim.conf
fi
