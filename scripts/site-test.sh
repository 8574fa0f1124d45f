#!/usr/bin/env bash
# site-test.sh FILES BUILD [GO TEST FLAG...]: runs the site lab's tests. FILES is kept between runs,
# for site-files.sh, and BUILD gets the packages. K3S names a real k3s to use instead of the stand-in.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

SITE_FILES=$(realpath -m "$1") SITE_BUILD=$(realpath -m "$2")
export SITE_FILES SITE_BUILD
shift 2
scripts/site-files.sh "$SITE_FILES"
mkdir -p "$SITE_BUILD/bin"

if [[ ! -s $SITE_BUILD/key.asc ]]; then
	keys=$(mktemp -d)
	gpg --homedir "$keys" --batch --quiet --passphrase '' --quick-gen-key 'site lab' rsa3072 sign never
	gpg --homedir "$keys" --armor --export-secret-keys >"$SITE_BUILD/key.asc"
	gpgconf --homedir "$keys" --kill all
	rm -r "$keys"
fi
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
	go -C integration/benchmark/peers build -buildvcs=false -ldflags "-s -w" -o "$SITE_BUILD/bin/etcd" go.etcd.io/etcd/server/v3
fi
go test ./integration/site -count=1 -timeout 6h -v "$@"
