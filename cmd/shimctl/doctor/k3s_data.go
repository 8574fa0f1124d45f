package doctor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/k3smove"
	"kineshim/internal/health"
	"kineshim/internal/k3s/k3sconfig"
	"kineshim/internal/k3s/k3sdata"
)

// KeysOf connects to the etcd API on a node's control socket.
type KeysOf func(ctx context.Context, socket string) (kv etcdserverpb.KVClient, done func(), err error)

// snapshotFlags configure the snapshots of k3s's embedded etcd.
var snapshotFlags = []string{"etcd-snapshot-schedule-cron", "etcd-snapshot-retention", "etcd-snapshot-dir", "etcd-s3"}

// checkK3sData finds what will keep the k3s below root from starting with the data in kineshim.
func (n *node) checkK3sData(ctx context.Context, root string, keysOf KeysOf) []Finding {
	f := findings{check: datastoreCheck}
	k, err := k3sconfig.Inspect(root)
	unfinished := ""
	if err == nil {
		unfinished, err = k3smove.Unfinished(k)
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		f.unsure("sudo shimctl doctor", "can't compare k3s's files with the datastore: %v", err)
	case err != nil:
		f.fail("fix that file", "can't read k3s's files: %v", err)
		f.violates(health.K3sCannotStart)
	case unfinished != "":
		f.fail("if it isn't running, run it again: sudo "+unfinished, "%s has not finished", unfinished)
	case k.Agent: // see checkK3sSettings
	case !k3smove.UsesNode(k, n.cfg):
		if k.HasData && !strings.HasPrefix(k.Endpoint, "http") { // an etcd endpoint may be kineshim's, by another name
			f.warn("to move its data here: sudo shimctl k3s migrate", "k3s on this machine doesn't use kineshim")
		}
	default:
		checkSnapshots(&f, k)
		if n.status.GetServing() && keysOf != nil { // checkDaemon reports an unavailable datastore
			n.checkBootstrap(ctx, &f, k, keysOf)
		}
	}
	return f.all
}

func checkSnapshots(f *findings, k k3sconfig.Server) {
	dir := filepath.Join(k.ServerDir, "db/snapshots")
	old, _ := os.ReadDir(dir) // it only exists after embedded etcd
	leftovers := slices.DeleteFunc(slices.Clone(snapshotFlags), func(flag string) bool { return !k.Enabled(flag) })
	if len(old) > 0 {
		leftovers = append(leftovers, dir)
	}
	if len(leftovers) > 0 {
		f.warn("use shimctl backup setup instead (docs/set-up/backup.md)\nthen remove "+strings.Join(leftovers, ", "),
			"%s", k3smove.SnapshotsStop)
	}
}

func (n *node) checkBootstrap(ctx context.Context, f *findings, k k3sconfig.Server, keysOf KeysOf) {
	const repair = "sudo shimctl k3s repair"
	var d *k3sdata.Diagnosis
	kv, done, err := keysOf(ctx, n.cfg.ControlSocket)
	if err == nil {
		defer done()
		d, err = k3sdata.Diagnose(ctx, kv, k)
		defer checkOptions(ctx, f, k, kv)
	}
	switch {
	case errors.Is(err, k3sdata.ErrWrongToken):
		f.fail("find the server token that k3s had when the data was written, and save it in a file\n"+
			repair+" --token-file FILE",
			"%v, so k3s can't start", err)
		f.violates(health.K3sCannotStart)
		return
	case err != nil:
		f.unsure("run this again", "can't compare k3s's files with the datastore: %v", err)
		return
	case d.NeedsRestart() || d.UnsharedKey || d.StaleAddress:
		f.fail(repair, "%s", strings.Join(d.Problems(), "\n"))
		if d.UnsharedKey {
			f.violates(health.SecretsKeyUnshared)
		} else if d.BlocksStart() || d.StaleAddress {
			f.violates(health.K3sCannotStart)
		}
	case len(d.Problems()) > 0:
		f.warn(repair, "%s", strings.Join(d.Problems(), "\n"))
	default:
		f.ok("k3s's tokens and files match the datastore")
	}
	if d.NeedsEncryption {
		f.fail("add secrets-encryption: true to k3s's config.yaml, and restart k3s", "%s", k3smove.MissingEncryption)
		f.violates(health.SecretsKeyUnshared)
	}
}
