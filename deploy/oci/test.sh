#!/usr/bin/env bash
# Tests the container image, as root. `make image-test` runs it.
# usage: test.sh BUILDER DIST ARCH...
set -euo pipefail
builder=$1 dist=$2
shift 2

for tool in skopeo umoci runc ip nft; do
	command -v "$tool" >/dev/null || { echo "$tool is missing: apt-get install skopeo umoci runc iproute2 nftables" >&2; exit 1; }
done

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Neither the build directory, the umask, the time zone nor the binaries' metadata may matter.
build() {
	local dir=$work/$1 arch
	for arch in "${@:2}"; do
		mkdir -p "$dir/linux-$arch"
		cp "$dist/linux-$arch/raftwitness"{,.licenses} "$dir/linux-$arch/"
	done
	"$builder" -dist "$dir" -version 0.0.0~test+1 -created 1700000000 "${@:2}" >/dev/null
}
build first "$@"
(umask 077; export TZ=Asia/Tokyo; build second "$@")
diff -r "$work/first" "$work/second" || { echo "the image is not reproducible" >&2; exit 1; }

read -ra flags <<<"${TESTFLAGS:-}"
KINESHIM_IMAGE_DIR=$work/first go test ./integration/e2e/image -count=1 -v "${flags[@]}"
