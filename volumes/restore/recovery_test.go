package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	pb "kineshim/proto"
	"kineshim/testkit/k3stest"
	"kineshim/testkit/testenv"
	"kineshim/volumes"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// RunRecovery is one scheduled run's recovery. recovery_hook_test.go sets it.
var RunRecovery func(context.Context, Restorer, Observer) error

// Observer has what a recovery needs besides a Restorer.
type Observer interface {
	Snapshot(context.Context) (*rules.Cluster, error)
	Verdict(asker string) *pb.LossVerdict
}

// outages is a pair whose claims have opted in, and whose servers get cut off. A cut-off pod keeps writing.
type outages struct {
	*pair
	client *kube.Client
	// silent is "" while both servers answer.
	silent  string
	renewed time.Time
	// backedUp is the pod's last write in the last backup.
	backedUp int
}

var acceptsLoss = map[string]string{volumes.RecoverAnnotation: "15m"}

func newOutages(t *testing.T, kv etcdserverpb.KVClient) *outages {
	o := &outages{pair: newPair(t, kv)}
	client, err := kube.New(&rest.Config{Host: "http://kubernetes.invalid", Transport: o})
	must(t, err)
	o.client = client

	o.change(func() {
		for _, pvc := range o.pvcs {
			pvc.Annotations = acceptsLoss
		}
		for name, node := range o.nodes {
			node.Annotations = map[string]string{rules.ServerAnnotation: name}
		}
	})
	return o
}

func otherServer(name string) string { return servers[1-slices.Index(servers, name)] }

func (o *outages) RoundTrip(r *http.Request) (*http.Response, error) {
	var result fields
	switch {
	case strings.Contains(r.URL.Path, "/leases/"):
		result = fields{"spec": fields{"renewTime": metav1.NewMicroTime(o.renewed)}}
	case r.URL.Path == "/apis/apps/v1/statefulsets":
		set := metav1.ObjectMeta{Namespace: "shop", Name: "web", Annotations: acceptsLoss}
		result = fields{"items": []fields{{"metadata": set}}}
	default:
		return o.world.RoundTrip(r)
	}

	response := httptest.NewRecorder()
	err := json.NewEncoder(response).Encode(result)
	return response.Result(), err
}

func (o *outages) Snapshot(context.Context) (c *rules.Cluster, _ error) {
	o.change(func() {
		c = &rules.Cluster{Nodes: []core.Node{*o.nodes["node1"], *o.nodes["node2"]}, Pods: []core.Pod{o.pod}}
	})
	return c, nil
}

func (o *outages) Verdict(asker string) *pb.LossVerdict {
	v := &pb.LossVerdict{Server: otherServer(asker)}
	if v.Server == o.silent {
		v.SilentMs, v.Lost = time.Hour.Milliseconds(), true
	}
	return v
}

// setSilent cuts off a server, or reconnects both.
func (o *outages) setSilent(server string) {
	o.change(func() {
		o.silent, o.renewed, o.proof = server, time.Now(), server != ""
		for name, node := range o.nodes {
			node.Status.Conditions = nil
			if name != server {
				node.Status.Conditions = []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionTrue}}
			}
		}
	})
}

func (o *outages) backUpAtOneMoment() {
	catalog, err := volumes.LoadCatalog(o.t.Context(), o)
	must(o.t, err)

	now := time.Now()
	o.change(func() {
		o.backedUp = o.writes
		for _, e := range catalog {
			b, err := e.Admit(volumes.Backup{ID: fmt.Sprint(e.Name, now.UnixNano()), Claim: e.Claim, Source: e.Source,
				Files: 1, Time: now, Moment: now.UnixMicro()})
			must(o.t, err)
			must(o.t, os.CopyFS(filepath.Join(o.dir, b.ID), os.DirFS(o.pathOn(e.Source.Server, e.Name))))
			must(o.t, volumes.Publish(o.t.Context(), o.KVClient, b.Entry()))
			o.Backups = append(o.Backups, b)
		}
	})
}

// recoverOn returns false if the run was killed.
func (o *outages) recoverOn(server string) (finished bool) {
	err := o.on(server, func(h volumes.Host) (err error) {
		defer func() {
			if p := recover(); p != nil && p != errKilled {
				panic(p)
			}
		}()

		o.Host.StateDir = h.StateDir
		r := o.Restorer
		r.Host, r.Kube = h, o.client
		r.RequireOff = func(context.Context, string) error { return errNoProof }
		err = RunRecovery(o.t.Context(), r, o)
		finished = true
		return err
	})

	if !errors.Is(err, ErrSourceAlive) {
		must(o.t, err)
	}
	return finished
}

// loseWithFaults cuts off the pod's server, which may return at any step. It reports whether the pod has moved.
func (o *outages) loseWithFaults(random *rand.Rand, lost string) (recovered bool) {
	survivor, firstPV, lastWrite := otherServer(lost), o.pvs[claims[0]], 0
	recovered = true
	o.backUpAtOneMoment()
	o.setSilent(lost)

	o.change(func() {
		o.runPod = func() {
			if o.pod.Spec.NodeName == survivor && lastWrite == 0 {
				lastWrite, o.writes = o.writes, o.backedUp // the accepted loss
			}
			o.count(o.pod.Spec.NodeName)
		}
	})
	o.afterEffect = func() {
		switch dice := random.IntN(25); {
		case dice == 0:
			panic(errKilled)
		case dice == 1 && o.silent != "":
			recovered = firstPV.DeletionTimestamp != nil
			o.setSilent("")
		}
	}

	for finished := false; !finished; {
		finished = o.recoverOn(survivor)
	}
	o.afterEffect = func() {}
	o.setSilent("")

	if recovered {
		o.requireOn(survivor)
		o.requireKept(lost, lastWrite)
	} else {
		o.requireOn(lost)
	}
	o.change(func() { o.runPod = func() { o.count(o.pod.Spec.NodeName) } })
	return recovered
}

// requireKept requires that the newest directories that a server has set aside end with this write.
func (o *outages) requireKept(server string, write int) {
	for _, name := range claims {
		aside, err := filepath.Glob(o.pathOn(server, name) + ".replaced-*/file")
		must(o.t, err)
		content, err := os.ReadFile(slices.Max(aside))
		must(o.t, err)
		o.want("the last write that was set aside", string(content), strconv.Itoa(write))
	}
}

func TestRecovery_LosesOnlyWhatWasAcceptedInRandomHistories(t *testing.T) {
	kv := k3stest.Datastore(t)
	seeds := uint64(3)
	if testenv.IsLong() {
		seeds = 60
	}

	outcomes := map[bool]int{}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			o := newOutages(t, kv)
			o.change(func() { o.pvcs["data"].Annotations = nil }) // it inherits from the StatefulSet

			for range 3 {
				o.moveWithFaults(random)
				o.afterEffect = func() {}
				for _, server := range servers { // nothing is lost, so these must not interfere
					o.recoverOn(server)
				}

				holder := servers[random.IntN(2)]
				must(t, o.runOn(holder, moveAll))
				o.requireOn(holder)
				outcomes[o.loseWithFaults(random, holder)]++
			}
		})
	}

	if len(outcomes) != 2 {
		t.Errorf("the histories have only one outcome: %v", outcomes)
	}
}
