// Package controlplane moves a real Kubernetes control plane between datastores, as docs/start/migrate.md
// describes: from kine with SQLite into kineshim, through a failover, out to etcd, and back to
// kine. Clients keep writing and watching meanwhile, and nothing that was acknowledged may be lost.
//
// `make e2e` runs it. There are no kubelets: the test stands in for two of them.
package controlplane
