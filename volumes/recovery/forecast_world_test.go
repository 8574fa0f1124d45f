package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	apps "k8s.io/api/apps/v1"
	coordination "k8s.io/api/coordination/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/volumes"
	"kineshim/volumes/restore"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// trouble is what is injected into an application.
type trouble string

const (
	noTrouble trouble = ""

	missingImage trouble = "missing image"
	newClaim     trouble = "new claim"
	moreMemory   trouble = "more memory"
	tooLarge     trouble = "too large"
	hangingJob   trouble = "hanging backup"
	failingJob   trouble = "failing backup"
)

// tenant is a StatefulSet on node1, with an opted-in claim of the same name.
type tenant struct {
	name                   string
	trouble                trouble
	writesNFS, isExclusive bool
	backedUp               time.Time
	// inherits means that its claim has no annotation.
	inherits bool
}

// site is what node2's scheduled runs see. Everything is derived from the injected state.
type site struct {
	etcdserverpb.KVClient
	t   *testing.T
	dir string

	tenants []*tenant
	// silent is how long node1 has been down.
	silent time.Duration
	// maintenance is the name of a server.
	maintenance                           string
	paused, unreadable, off               bool
	hasSwitch, switchFails, backupsAreOld bool
	gcPercent                             int64

	namespaceSays, otherVersion string
	namespacesFail              bool
}

func newSite(t *testing.T, names ...string) *site {
	s := &site{t: t, dir: t.TempDir(), gcPercent: 100}
	for _, name := range names {
		s.tenants = append(s.tenants, &tenant{name: name, backedUp: time.Now()})
	}

	s.check(os.Mkdir(s.storage(), 0o700))
	s.check(os.WriteFile(s.dir+"/restic", []byte("#!/bin/sh\necho restic 0.18.0\n"), 0o700))
	t.Setenv("PATH", s.dir)
	return s
}

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) storage() string   { return filepath.Join(s.dir, "storage") }
func (s *site) lapseFile() string { return filepath.Join(s.dir, LapseFile) }

// recoverer returns that of a new process.
func (s *site) recoverer() *Recoverer {
	client, err := kube.New(&rest.Config{Host: "http://kubernetes.invalid", Transport: s})
	s.check(err)

	host := volumes.Host{Server: "node2", StateDir: s.dir, Allowed: []string{s.storage()}}
	return &Recoverer{
		Restorer: restore.Restorer{Kube: client, KV: s, Host: host},
		Loss:     s.loss, Status: s.status, LapseFile: s.lapseFile(),
		Collection: func(context.Context, string) (string, int64) { return s.dir, s.gcPercent },
		Snapshot: func(context.Context) (*rules.Cluster, error) {
			if s.unreadable {
				return nil, errors.New("list pods: forbidden")
			}
			return s.cluster(), nil
		},
	}
}

// watch is one scheduled run.
func (s *site) watch() (_ health.Report, due bool) {
	c, r := s.cluster(), s.recoverer()
	claims := volumes.From(c.Claims, c.Volumes, c.Nodes)
	_ = volumes.Inherit(s.t.Context(), r.Restorer.Kube, claims) // the claims have its error
	all, due, _, _ := r.Watch(s.t.Context(), claims, s.catalog())
	return all, due
}

func (s *site) loss(context.Context) (*pb.LossVerdict, error) {
	v := &pb.LossVerdict{Server: "node1", SilentMs: s.silent.Milliseconds(), Lost: s.silent > 0, Off: s.off}
	if s.paused {
		v.Obstacle = "failover is paused"
	}
	return v, nil
}

func (s *site) status(context.Context) (*pb.StatusResponse, error) {
	condition := func(code health.Code, subject string, fails bool) health.Condition {
		if fails {
			return health.Fail(code, subject, nil).Say("It fails.")
		}
		return health.Pass(code, subject)
	}

	status := &pb.StatusResponse{Node: "node2", Conditions: pb.Conditions(health.Report{
		condition(healthcode.MemberUnreachable, "node1", s.silent > 0), condition(healthcode.FailoverPaused, "", s.paused),
		condition(healthcode.VolumeBackupOld, "", s.backupsAreOld),
		condition(healthcode.PowerSwitchTrouble, "node2", s.switchFails),
	})}
	status.Nodes = []*pb.NodeStatus{{Name: "node1", Version: s.otherVersion}}
	if s.hasSwitch {
		status.Applications = &pb.ApplicationList{PowerSwitches: []string{"node1"}}
	}
	return status, nil
}

func (s *site) cluster() *rules.Cluster {
	c := &rules.Cluster{Nodes: []core.Node{s.node("node1"), s.node("node2")}}
	for _, one := range s.tenants {
		p := one.pod()
		if one.inherits {
			s.addClaim(c, &p, one.name, "")
			c.StatefulSets = append(c.StatefulSets, apps.StatefulSet{Namespace: "shop", Name: one.name})
		} else {
			s.addClaim(c, &p, one.name, "15m")
		}
		if one.trouble == newClaim {
			s.addClaim(c, &p, one.name+"-cache", "")
		}
		c.Pods = append(c.Pods, p)
	}
	return c
}

func (s *site) node(name string) core.Node {
	n := core.Node{Name: name, Labels: map[string]string{core.LabelHostname: name},
		Annotations: map[string]string{rules.ServerAnnotation: name}}
	n.Status.Images = []core.ContainerImage{{Names: []string{"docker.io/library/web:1"}}}

	if name == "node2" || s.silent == 0 {
		n.Status.Conditions = []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionTrue}}
	}
	if name == s.maintenance {
		n.Spec.Unschedulable, n.Annotations[rules.CordonedAnnotation] = true, rules.ForMaintenance
	}
	return n
}

func (one *tenant) pod() core.Pod {
	p := core.Pod{Namespace: "shop", Name: one.name + "-0",
		OwnerReferences: []metav1.OwnerReference{{Kind: "StatefulSet", Name: one.name, Controller: new(true)}}}
	container := core.Container{Image: "web:1"}

	switch one.trouble {
	case missingImage:
		container.Image = "web:2"
	case moreMemory:
		container.Resources.Requests = core.ResourceList{core.ResourceMemory: resource.MustParse("1Ti")}
	}

	if one.writesNFS {
		p.Spec.Volumes = []core.Volume{{Name: "nas", NFS: &core.NFSVolumeSource{}}}
		container.VolumeMounts = []core.VolumeMount{{Name: "nas"}}
	}
	if one.isExclusive {
		p.Annotations = map[string]string{rules.KindAnnotation: string(rules.Exclusive)}
	}

	p.Spec.NodeName, p.Spec.Containers = "node1", []core.Container{container}
	return p
}

func (s *site) addClaim(c *rules.Cluster, p *core.Pod, name, acceptedLoss string) {
	p.Spec.Volumes = append(p.Spec.Volumes, core.Volume{Name: name, VolumeSource: claimOf(name)})

	claim := core.PersistentVolumeClaim{Namespace: "shop", Name: name, UID: types.UID(name),
		Annotations: map[string]string{volumes.RecoverAnnotation: acceptedLoss}}
	claim.Spec.VolumeName = name

	pv := core.PersistentVolume{Name: name}
	pv.Spec.ClaimRef = &core.ObjectReference{UID: claim.UID}
	pv.Spec.Local = &core.LocalVolumeSource{Path: filepath.Join(s.storage(), name)}
	pv.Spec.NodeAffinity = &core.VolumeNodeAffinity{Required: &core.NodeSelector{
		NodeSelectorTerms: []core.NodeSelectorTerm{{MatchExpressions: []core.NodeSelectorRequirement{
			{Key: core.LabelHostname, Operator: core.NodeSelectorOpIn, Values: []string{"node1"}},
		}}},
	}}
	c.Claims, c.Volumes = append(c.Claims, claim), append(c.Volumes, pv)
}

func (s *site) catalog() volumes.Catalog {
	all := volumes.Catalog{}
	for _, one := range s.tenants {
		b := volumes.Backup{ID: one.name, Namespace: "shop", Name: one.name, UID: one.name,
			Time: one.backedUp, Moment: 1, Files: 1,
			Server: "node1", Path: filepath.Join(s.storage(), one.name), Generation: 1}
		if one.trouble == tooLarge {
			b.Bytes = 1 << 60
		}

		e := b.Entry()
		if one.trouble == failingJob {
			e.Problem = "the destination is unreachable"
		}
		all[one.name] = e
	}
	return all
}

// Range has only the catalog.
func (s *site) Range(_ context.Context, q *etcdserverpb.RangeRequest,
	_ ...grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	r := &etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{}}
	if string(q.Key) != volumes.CatalogPrefix {
		return r, nil
	}

	for uid, e := range s.catalog() {
		value, err := json.Marshal(e)
		s.check(err)
		r.Kvs = append(r.Kvs, &mvccpb.KeyValue{Key: []byte(volumes.CatalogPrefix + uid), Value: value})
	}
	return r, nil
}

func (s *site) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodGet {
		s.t.Errorf("the forecast has sent %s %s", r.Method, r.URL.Path)
	}

	c := s.cluster()
	namespace := core.Namespace{Name: "shop", Annotations: map[string]string{volumes.RecoverAnnotation: s.namespaceSays}}
	var result any = map[string]any{"items": map[string]any{"nodes": c.Nodes, "pods": c.Pods,
		"namespaces": []core.Namespace{namespace}, "statefulsets": c.StatefulSets,
		"persistentvolumeclaims": c.Claims, "persistentvolumes": c.Volumes}[path.Base(r.URL.Path)]}
	if strings.Contains(r.URL.Path, "/leases/") {
		result = coordination.Lease{Spec: coordination.LeaseSpec{
			RenewTime: new(metav1.NewMicroTime(time.Now().Add(-s.silent))),
		}}
	}

	response := httptest.NewRecorder()
	if s.namespacesFail && path.Base(r.URL.Path) == "namespaces" {
		response.WriteHeader(http.StatusForbidden)
	}
	err := json.NewEncoder(response).Encode(result)
	return response.Result(), err
}
