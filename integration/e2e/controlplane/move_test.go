package controlplane

import (
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"kineshim/integration/harness/cluster"
)

const (
	// programsEnv names the directory with Kubernetes' and etcd's programs.
	programsEnv = "CONTROL_PLANE_BIN_DIR"
	// sourceEnv is kine's database at the beginning, in the form of k3s's datastore-endpoint. By
	// default, it is SQLite. The database must be empty.
	sourceEnv = "SOURCE"
	// objectsEnv is the number of Secrets in the cluster.
	objectsEnv     = "OBJECTS"
	defaultObjects = 2000
	// createAtOnce is how many of them are created at a time.
	createAtOnce = 16
	// secretSize is the size of each, about that of a small certificate.
	secretSize = 1000
)

// story is a cluster that moves between datastores.
type story struct {
	*plane
	load     *load
	kubelets *kubelets
	replicas int
}

func TestControlPlane_MovesInAndOut(t *testing.T) {
	programs := os.Getenv(programsEnv)
	if programs == "" {
		t.Fatalf("%s names no directory with the programs of Kubernetes and etcd: run make e2e", programsEnv)
	}
	ctx, shim := t.Context(), startShim(t)
	s := &story{plane: newPlane(t, programs), replicas: 2}
	source := filepath.Join(s.dir, "state.db")
	url := sqliteURL(source)
	if other := os.Getenv(sourceEnv); other != "" {
		source, url = other, other
	}
	kine, stopKine := startKine(t, url)
	defer s.stop(t)
	s.startAPI(t, kine)
	s.fill(ctx, t)
	s.startManagers(t)
	s.kubelets, s.load = startKubelets(t, s.plane), startLoad(t, s.plane)
	s.check(ctx, t, "kine")

	began := time.Now()
	shim.shimctl(t, "is empty and ready for the import", "import", "--dry-run", source)
	shim.shimctl(t, "Treat this as a trial", "import", source)
	t.Logf("REHEARSAL: %s; longest pause of writes to kine meanwhile: %s", since(began), rounded(s.load.pauseSince(began)))

	s.move(ctx, t, "kineshim", func() datastore {
		stopKine()
		shim.shimctl(t, "Compared: all", "import", "--replace", "--yes", source)
		return shim.datastore(cluster.B)
	})
	s.loseServer(ctx, t, shim, cluster.A)

	snapshot := filepath.Join(s.dir, "etcd.snap")
	var etcd datastore
	s.move(ctx, t, "etcd", func() datastore {
		shim.shimctl(t, "Saved to", "export", "--format", "etcd", snapshot)
		etcd = restoreEtcd(t, s.plane, snapshot)
		return etcd
	})
	s.move(ctx, t, "kineshim, from a running etcd, and on to kine", func() datastore {
		shim.shimctl(t, "Compared: all", "import", "--replace", "--yes", etcd.url)
		exported := filepath.Join(s.dir, "exported.db")
		shim.shimctl(t, "Written to", "export", exported)
		kine, _ := startKine(t, sqliteURL(exported))
		return kine
	})
}

// fill creates what the cluster holds besides the load.
func (s *story) fill(ctx context.Context, t *testing.T) {
	t.Helper()
	count := defaultObjects
	if v := os.Getenv(objectsEnv); v != "" {
		var err error
		count, err = strconv.Atoi(v)
		must(t, err)
	}
	began := time.Now()
	s.apply(ctx, t, namespaces, "{apiVersion: v1, kind: Namespace, metadata: {name: %s}}", loadNamespace)
	s.apply(ctx, t, definitions, widgetDefinition)
	for i := range 10 {
		s.apply(ctx, t, widgets, "{apiVersion: e2e.example/v1, kind: Widget, metadata: {name: w%d, namespace: default}}", i)
	}
	s.apply(ctx, t, deployments, deployment, "web")
	many, ctx := errgroup.WithContext(ctx)
	many.SetLimit(createAtOnce)
	for i := range count {
		many.Go(func() error {
			data := make([]byte, secretSize)
			_, _ = rand.Read(data) // never fails
			secret := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "v1", "kind": "Secret",
				"metadata": map[string]any{"name": "secret-" + strconv.Itoa(i)}, "data": map[string]any{"value": data}}}
			_, err := s.client.Resource(secrets).Namespace("default").Create(ctx, secret, metav1.CreateOptions{})
			return err
		})
	}
	must(t, many.Wait())
	t.Logf("created %d Secrets in %s", count, since(began))
}

// move stops the control plane, migrates its data to another datastore, and starts it there. The
// load keeps running throughout.
func (s *story) move(ctx context.Context, t *testing.T, to string, carry func() datastore) {
	t.Helper()
	s.kubelets.halt()
	s.stopManagers(t)
	before, err := s.allObjects(ctx)
	must(t, err)
	began := time.Now()
	s.stopAPI(t)
	stopped := time.Now()
	target := carry()
	carried := time.Now()
	s.startAPI(t, target)
	must(t, s.load.waitWrite(ctx, carried))
	t.Logf("MOVE to %s, %d objects: no writes for %s: stop %s, carry %s, start %s", to, len(before),
		rounded(s.load.pauseSince(began)), rounded(stopped.Sub(began)), rounded(carried.Sub(stopped)), since(carried))
	after, err := s.allObjects(ctx)
	must(t, err)
	for _, d := range before.differences(after) {
		t.Error(d)
	}
	s.startManagers(t)
	s.kubelets = startKubelets(t, s.plane)
	s.check(ctx, t, to)
}

// check tests that everything works.
func (s *story) check(ctx context.Context, t *testing.T, on string) {
	t.Helper()
	began := time.Now()
	s.replicas++
	s.checkLeases(ctx, t)
	s.checkControllers(ctx, t, s.replicas)
	s.checkEvents(ctx, t)
	s.load.check(ctx, t)
	t.Logf("checked on %s in %s: controllers, leases, events, watches, acknowledged writes", on, since(began))
	if t.Failed() {
		t.FailNow()
	}
}

// loseServer kills the process groups of the primary under load. The control plane uses the other
// node.
func (s *story) loseServer(ctx context.Context, t *testing.T, shim *shim, primary string) {
	t.Helper()
	shim.waitArmed(t)
	if shim.Primary(ctx) != primary {
		must(t, shim.Switchover(ctx, primary))
		shim.waitArmed(t)
	}
	began := time.Now()
	must(t, shim.KillGroup(primary))
	killed := time.Now()
	ctx, cancel := context.WithTimeout(ctx, armWithin)
	defer cancel()
	must(t, s.load.waitWrite(ctx, killed.Add(time.Second)))
	if now := shim.Primary(ctx); now != cluster.Other(primary) {
		t.Errorf("the primary is %q, after %s was killed", now, primary)
	}
	t.Logf("FAILOVER: no writes for %s", rounded(s.load.pauseSince(began)))
	s.check(ctx, t, "kineshim, with one server")
	must(t, shim.Start(ctx, primary))
	shim.waitArmed(t)
}

func since(t time.Time) time.Duration { return rounded(time.Since(t)) }

func rounded(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) }
