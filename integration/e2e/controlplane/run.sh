#!/usr/bin/env bash
# Moves a real Kubernetes control plane into kineshim and out again; doc.go says how.
#
# KUBERNETES_BIN_DIR has Kubernetes' programs. Without it, those of VERSION are unpacked into TREE
# (/var/tmp/kineshim-kubernetes), for the next run. OBJECTS is the number of Secrets in the cluster.
# SOURCE is kine's database at the beginning, such as mysql://user:password@tcp(127.0.0.1:3306)/new,
# which must be empty or missing; without it, kine uses SQLite. Arguments are passed on to go test.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

version=${VERSION:-1.34}
tree=${TREE:-/var/tmp/kineshim-kubernetes}/$version
kubernetes=${KUBERNETES_BIN_DIR:-$(../../../scripts/kubernetes-tree.sh "$version" "$tree")}

programs=$(mktemp -d /tmp/kineshim-programs.XXXXXX)
trap 'rm -rf "$programs"' EXIT
for program in kube-apiserver kube-controller-manager kube-scheduler; do
	[[ -x $kubernetes/$program ]] || { echo "there is no $program in $kubernetes" >&2; exit 1; }
	ln -s "$(realpath "$kubernetes/$program")" "$programs/"
done
go build -buildvcs=false -o "$programs/etcd" go.etcd.io/etcd/server/v3
go build -buildvcs=false -o "$programs/etcdutl" go.etcd.io/etcd/etcdutl/v3
CONTROL_PLANE_BIN_DIR=$programs go test -vet=off -count=1 -timeout 1h -v "$@" .
