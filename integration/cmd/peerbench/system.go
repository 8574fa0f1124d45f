package main

import (
	"context"
	"os"

	"kineshim/integration/harness/cluster"
)

// system is a running system. Its methods are for one goroutine at a time.
type system interface {
	// address returns the host:port for the load: the primary's or leader's.
	address(ctx context.Context) (string, error)
	// other returns the host:port of another server with the same data; "" if there is none. It is
	// valid until release is called, which may be nil.
	other(ctx context.Context) (address string, release func(), err error)
	// processes returns the PIDs of all running processes, by component.
	processes() map[string][]int
	// problem returns why the results are invalid, or "" if they are valid.
	problem(ctx context.Context) string
	close() error
}

// starters start the systems, in a directory each, and wait until they serve. The keys are their
// names in the results.
var starters = map[string]func(ctx context.Context, dir string) (system, error){
	kineshim: func(ctx context.Context, dir string) (system, error) {
		return startKineshim(ctx, dir, os.Getenv(cluster.BinDirEnv), nil)
	},
	etcd1:      func(ctx context.Context, dir string) (system, error) { return startEtcd(ctx, dir, 1) },
	etcd3:      func(ctx context.Context, dir string) (system, error) { return startEtcd(ctx, dir, 3) },
	kineSync:   startKine,
	withBackup: startWithBackup,
	t4:         startT4,
}

const (
	kineshim = "kineshim"
	// former is another version of kineshim.
	former = "before"
	// tuned is kineshim with other PostgreSQL settings.
	tuned = "tuned"
	// withBackup is kineshim with a continuous backup to a directory. It only runs on request.
	withBackup = "with-backup"
	etcd1      = "etcd-1"
	etcd3      = "etcd-3"
	kineSync   = "kine-sync"
	// t4 is the datastore for two servers that is built into k3s. It only runs on request.
	t4 = "t4"
)

// objectStore is the component that stands in for S3. It is listed, but not added to a system's CPU
// time, because it wouldn't run on the servers.
const objectStore = "SeaweedFS"

// peers are the systems that kineshim is compared with.
var peers = []string{etcd1, etcd3, kineSync}
