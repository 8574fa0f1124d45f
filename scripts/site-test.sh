#!/usr/bin/env bash
# site-test.sh FILES BUILD [GO TEST FLAG...]: runs the site lab's tests. FILES is kept between runs,
# for site-files.sh, and BUILD gets the packages. K3S and K3S_INSTALLER name a real k3s and its
# install.sh, to use instead of the stand-ins. Only go test writes to standard output.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

SITE_FILES=$(realpath -m "$1") SITE_BUILD=$(realpath -m "$2")
export SITE_FILES SITE_BUILD
shift 2
# As in the Makefile.
GOFLAGS=$(scripts/go-flags.sh "${GOFLAGS:-}")
export CGO_ENABLED=0 GOFLAGS

# inputs prints what the build depends on. It leaves out tests, and the release check's results,
# which change after each test.
inputs() {
	scripts/version.sh &&
		go env GOVERSION GOARCH GOEXPERIMENT GOFLAGS | xargs &&
		cat "${K3S:-/dev/null}" "${K3S_INSTALLER:-/dev/null}" &&
		git -c safe.directory="$(pwd -P)" ls-files -z --cached --others --exclude-standard -- \
			':!*_test.go' ':(exclude,glob)integration/site/*' ':!scripts/releasecheck' |
		tar --create --null --files-from=- --ignore-failed-read --mtime=@0 --owner=0 --group=0
}

create_key() {
	local keys
	keys=$(mktemp -d)
	gpg --homedir "$keys" --batch --quiet --passphrase '' --quick-gen-key 'site lab' rsa3072 sign never
	gpg --homedir "$keys" --armor --export-secret-keys >"$SITE_BUILD/key.asc"
	gpgconf --homedir "$keys" --kill all
	rm -r "$keys"
}

build() {
	[[ -s $SITE_BUILD/key.asc ]] || create_key
	rm -rf "$SITE_BUILD"/dist/{*.deb,repository} # of other versions
	make --no-print-directory repository URL=https://packages.example.com/kineshim KEY="$SITE_BUILD/key.asc" \
		ARCHS="$(go env GOARCH)" FORMATS=deb DIST="$SITE_BUILD/dist"

	go -C integration/site/csi build -buildvcs=false -ldflags "-s -w" -o "$SITE_BUILD/bin/csi" .
	if [[ -n ${K3S:-} ]]; then
		"$K3S" --version
		install -m 755 "$K3S" "$SITE_BUILD/bin/k3s"
	else
		rm -f "$SITE_BUILD/bin/k3s" # it may be a real one
		go build -buildvcs=false -ldflags "-s -w" -o "$SITE_BUILD/bin/" ./integration/cmd/k3s
		go -C integration/benchmark/peers build -buildvcs=false -ldflags "-s -w" -o "$SITE_BUILD/bin/etcd" \
			go.etcd.io/etcd/server/v3
	fi

	rm -f "$SITE_BUILD/bin/k3s-install.sh"
	[[ -z ${K3S_INSTALLER:-} ]] || install -m 755 "$K3S_INSTALLER" "$SITE_BUILD/bin/k3s-install.sh"
}

# prepare_kernel does what a real k3s needs, and can't do from within a host.
prepare_kernel() {
	modprobe --all overlay br_netfilter vxlan nf_conntrack iptable_filter iptable_nat ip_set
	echo +cpu +cpuset +memory +pids >/sys/fs/cgroup/cgroup.subtree_control
}

if [[ -n ${K3S:-} && ! -e /sys/fs/cgroup/cgroup.controllers ]]; then
	echo "site-test: a real k3s needs cgroup v2 at /sys/fs/cgroup: use another machine, or omit K3S" >&2
	exit 1
fi

scripts/site-files.sh "$SITE_FILES"
mkdir -p "$SITE_BUILD/bin"

stamp=$SITE_BUILD/inputs.sha256
digest=$(inputs | sha256sum) || digest= # without git, always build
if [[ -z $digest || ! -e $stamp || $(<"$stamp") != "$digest" ]]; then
	rm -f "$stamp" # the build may be interrupted
	build >&2
	echo "$digest" >"$stamp"
fi

[[ -z ${K3S:-} ]] || prepare_kernel
exec go test ./integration/site -count=1 -timeout 6h -parallel 1 -v "$@"
