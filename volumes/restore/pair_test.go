package restore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sys/unix"

	"kineshim/k3s/k3sdata"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/volumes/transfer"
)

// threadRoot lets both servers have their own files at the same path: see pair.on.
const threadRoot = "/proc/thread-self/cwd"

var (
	servers = []string{"node1", "node2"}
	moveAll = Request{Operation: volumes.Move, Claims: []string{"shop/data"}}
)

// pair is a world in which both servers have files, and answer moves. The pod starts on node1. It
// keeps counting in both volumes, also while it terminates, and fails the test if a write is missing.
type pair struct {
	*world
	// dir has a directory for each server, and one for each snapshot.
	dir    string
	writes int
	// beforeUpload can fail an upload. It and lingering are protected by mu.
	beforeUpload func(transfer.Upload) error
	// lingering counts the checks for which node1's first pod still has a process that writes.
	lingering int
	firstPod  string
	// stopSources kills both servers' jobs.
	stopSources func()
}

func newPair(t *testing.T, kv etcdserverpb.KVClient) *pair {
	p := &pair{world: newWorldIn(t, kv, "node1", threadRoot+"/storage"), dir: t.TempDir()}
	p.Incremental = true
	p.Extract = p.extractSnapshot
	p.beforeUpload = func(transfer.Upload) error { return nil }
	p.runPod = func() { p.count(p.pod.Spec.NodeName) }
	p.firstPod = string(p.pod.UID)

	must(t, os.Mkdir(filepath.Join(p.dir, "node2"), 0o700))
	for _, b := range p.Backups {
		k3stest.WriteFiles(t, p.pathOn("node1", b.Name), map[string]string{"file": "0"})
		must(t, p.on("node1", func(h volumes.Host) error {
			return h.Adopt(t.Context(), kv, volumes.Catalog{b.UID: b.Entry()}, b.Claim, b.Path, volumes.Origin{})
		}))
	}
	p.storeObjects()

	p.startSources()
	t.Cleanup(func() { p.stopSources() })
	return p
}

func (p *pair) pathOn(server, name string) string {
	return filepath.Join(p.dir, server, "storage", name)
}

func (p *pair) count(server string) {
	for _, name := range claims {
		path := p.pathOn(server, name) + "/file"
		if got, err := os.ReadFile(path); string(got) != strconv.Itoa(p.writes) {
			p.t.Errorf("the pod on %s finds %q, %v in %s; want its write %d", server, got, err, name, p.writes)
			p.runPod = func() {}
			return
		}

		// Without O_TRUNC, which makes ext4 flush the file. The number never gets shorter.
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		must(p.t, err)
		_, err = fmt.Fprint(f, p.writes+1)
		must(p.t, errors.Join(err, f.Close()))
	}
	p.writes++
}

// on calls f in a thread whose working directory is the server's. The thread exits afterwards.
func (p *pair) on(server string, f func(volumes.Host) error) (err error) {
	var thread sync.WaitGroup
	thread.Go(func() {
		runtime.LockOSThread()
		if err = unix.Unshare(unix.CLONE_FS); err != nil {
			return
		}
		if err = unix.Chdir(filepath.Join(p.dir, server)); err != nil {
			return
		}
		err = f(volumes.Host{Server: server, StateDir: filepath.Join(p.dir, server, "state"), Allowed: p.Host.Allowed})
	})
	thread.Wait()

	if err == unix.EPERM {
		p.t.Skip("this container doesn't allow unshare(2)")
	}
	return err
}

func (p *pair) runOn(server string, q Request) error {
	return p.on(server, func(h volumes.Host) error {
		defer func(stalled string) { p.Host.StateDir = stalled }(p.Host.StateDir)
		p.Host.StateDir = h.StateDir // the simulation looks for the saved manifests there

		r := p.Restorer
		r.Host = h
		return p.carryOut(r, q)
	})
}

func (p *pair) startSources() {
	ctx, cancel := context.WithCancel(p.t.Context())
	var jobs sync.WaitGroup
	p.stopSources = func() {
		cancel()
		jobs.Wait()
	}

	serve := func(h volumes.Host) error {
		key := transfer.Key{KV: p.KVClient, Source: h.Server, Poll: 3 * time.Millisecond}
		return transfer.Source{Key: key, Host: h, Kube: p.Kube, Upload: p.upload, HaveProcesses: p.haveProcesses}.Serve(ctx)
	}
	for _, server := range servers {
		jobs.Go(func() {
			for ctx.Err() == nil {
				if err := p.on(server, serve); err != nil && ctx.Err() == nil {
					p.t.Errorf("Serve() on %s = %v", server, err)
					return
				}
			}
		})
	}
}

func (p *pair) upload(_ context.Context, u transfer.Upload) (volumes.Backup, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.beforeUpload(u); err != nil {
		return volumes.Backup{}, err
	}

	b := volumes.Backup{ID: rand.Text()}
	return b, os.CopyFS(filepath.Join(p.dir, b.ID), os.DirFS(u.Dir.Name()))
}

func (p *pair) haveProcesses(uids []string) (bool, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lingering == 0 || !slices.Contains(uids, p.firstPod) {
		return false, nil
	}

	p.lingering--
	p.count("node1")
	return true, nil
}

func (p *pair) extractSnapshot(_ context.Context, b volumes.Backup, dir string) error {
	must(p.t, os.RemoveAll(dir+".partial"))
	must(p.t, os.CopyFS(dir+".partial", os.DirFS(filepath.Join(p.dir, b.ID))))
	p.afterEffect()
	defer p.afterEffect()
	return os.Rename(dir+".partial", dir)
}

// change changes the simulation while the sources run.
func (p *pair) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

// runTimers does what both servers' scheduled runs do about former sources.
func (p *pair) runTimers() {
	for _, server := range servers {
		must(p.t, p.on(server, func(h volumes.Host) error { return guard.Retire(p.t.Context(), h, p.KVClient, io.Discard) }))
	}
}

// requireOn requires that the pod writes on a server, in the claims' sources.
func (p *pair) requireOn(server string) {
	p.t.Helper()
	p.runTimers()
	p.change(func() {
		p.reconcile()
		p.want("the pod's node", p.pod.Spec.NodeName, server)
	})

	journals, err := k3sdata.Values(p.t.Context(), p, volumes.JournalPrefix)
	must(p.t, err)
	p.want("journals", len(journals), 0)

	catalog, err := volumes.LoadCatalog(p.t.Context(), p)
	must(p.t, err)
	for _, e := range catalog {
		p.want("the policy", p.pvs[e.Name].Spec.PersistentVolumeReclaimPolicy, "Delete")
		must(p.t, p.on(server, func(h volumes.Host) error {
			if found, err := guard.Inspect(h, p.path(e.Name)); e.Source.Generation > 0 && !found.Is(e.Source) {
				return fmt.Errorf("%s has %+v, %v; want the source %+v", server, found, err, e.Source)
			}
			return nil
		}))
	}
}
