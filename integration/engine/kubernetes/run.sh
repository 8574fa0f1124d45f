#!/usr/bin/env bash
# Runs the tests of k8s.io/apiserver's storage layer and watch cache against kineshim: their own
# code, except for the package that starts the server. KINESHIM_BIN_DIR holds the engineserver;
# without it, it is built. OLDER=1 runs the storage layer's tests of an older Kubernetes, that of
# older.mod. Arguments are passed on to go test.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

work=$(mktemp -d /tmp/kineshim-kubernetes.XXXXXX)
server=
cleanup() {
	if [[ -n $server ]]; then
		exec {stdin}>&- # the engineserver exits when its standard input closes
		wait "$server" || true
	fi
	rm -rf "$work"
}
trap cleanup EXIT

bin=${KINESHIM_BIN_DIR:-}
if [[ -z $bin ]]; then
	bin=$work
	go -C ../../.. build -o "$bin/" ./integration/cmd/engineserver
fi
mkfifo "$work/stdin"
"$bin/engineserver" --engine "${ENGINE:-native}" <"$work/stdin" >"$work/out" &
server=$!
exec {stdin}>"$work/stdin"
for _ in $(seq 600); do
	CONTROL=$(sed -n 's/^control=//p' "$work/out")
	[[ -z $CONTROL ]] || break
	kill -0 "$server" 2>/dev/null || { echo "the engineserver did not start" >&2; exit 1; }
	sleep 0.1
done
[[ -n $CONTROL ]] || { echo "the engineserver did not start within a minute" >&2; exit 1; }
export CONTROL

mod=go
tags=
packages=(k8s.io/apiserver/pkg/storage/etcd3)
if [[ -n ${OLDER:-} ]]; then
	mod=older
	tags=older
else
	packages+=(k8s.io/apiserver/pkg/storage/cacher)
fi
cp "$mod.mod" "$work/go.mod"
cp "$mod.sum" "$work/go.sum"

# Overlays can't replace files in Go's module cache, so the test server is replaced in a copy of the
# module. With -trimpath, the copy's location doesn't affect the build, so the next run can use the
# build cache.
go mod download -modfile="$work/go.mod" k8s.io/apiserver # go list prints no directory for a module that isn't downloaded yet, and still succeeds
apiserver=$(go list -modfile="$work/go.mod" -m -f '{{.Dir}}' k8s.io/apiserver)
cp -r "$apiserver" "$work/apiserver"
chmod -R u+w "$work/apiserver"
# A compaction may take longer than 100 ms while other tests run.
sed -i 's/waitTimeout = 100 \* waitDelay/waitTimeout = 2000 * waitDelay/' "$work/apiserver/pkg/storage/etcd3/compact_test.go"
cp overlay/*.go "$work/apiserver/pkg/storage/etcd3/testserver/"
go mod edit -replace "k8s.io/apiserver=$work/apiserver" "$work/go.mod"
# -vet=off: Kubernetes vets its own code.
go test -vet=off -trimpath -modfile="$work/go.mod" -tags="$tags" -count=1 -timeout 30m "$@" "${packages[@]}"
