#!/usr/bin/env bash
# site-test.sh FILES BUILD [GO TEST FLAG...]: runs the site lab's tests. FILES is kept between runs,
# for site-files.sh, and BUILD gets the packages. K3S names a real k3s to use instead of the stand-in.
# Only go test writes to standard output.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

SITE_FILES=$(realpath -m "$1") SITE_BUILD=$(realpath -m "$2")
export SITE_FILES SITE_BUILD
shift 2
# As in the Makefile. With -trimpath, every checkout of a commit builds the same programs.
export CGO_ENABLED=0
[[ ${GOFLAGS:-} == *-trimpath* ]] || export GOFLAGS="${GOFLAGS:-} -trimpath"

# inputs prints what the build depends on. It leaves out tests, and the release check's results,
# which change after each test.
inputs() {
	scripts/version.sh &&
		go env GOVERSION GOARCH GOEXPERIMENT GOFLAGS | xargs &&
		cat "${K3S:-/dev/null}" &&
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
}

scripts/site-files.sh "$SITE_FILES"
mkdir -p "$SITE_BUILD/bin"

stamp=$SITE_BUILD/inputs.sha256
digest=$(inputs | sha256sum) || digest= # without git, always build
if [[ -z $digest || ! -e $stamp || $(<"$stamp") != "$digest" ]]; then
	rm -f "$stamp" # the build may be interrupted
	build >&2
	echo "$digest" >"$stamp"
fi

exec go test ./integration/site -count=1 -timeout 6h -v "$@"
