package restore

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"kineshim/testkit/k3stest"
	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// What a volume's file says: its backup has the first, and node1 has written the second since.
const backedUp, latest = "0", "latest"

// component is a Deployment of a release, with one claim of the same name.
type component struct {
	name    string
	optedIn bool
	image   string
	pods    []core.Pod
	// startsIn counts the requests until its controller creates a missing pod.
	startsIn int
	deleted  bool
}

// release is one Helm release on node1, which is lost. Its pods replace the single one of outages.
// data, media and queue have opted in, and cache hasn't.
type release struct {
	*outages
	components []*component
	// committed means that a PV has been deleted, and downloads counts the complete ones by claim.
	committed bool
	downloads map[string]int
	// beforeCommit is called just before the first deletion of a PV.
	beforeCommit func()
	// failsDownload is asked before each one.
	failsDownload func() bool
	// reapplied means that a tool has created PVs, so the order of their creation isn't the
	// recovery's.
	reapplied bool
}

func newRelease(t *testing.T, kv etcdserverpb.KVClient) *release {
	r := &release{outages: newOutages(t, kv), downloads: map[string]int{}, beforeCommit: func() {},
		failsDownload: func() bool { return false }}
	r.stopSources()
	r.runPod, r.pod.Spec.Volumes = func() {}, nil

	client, err := kube.New(&rest.Config{Host: "http://kubernetes.invalid", Transport: r})
	must(t, err)
	r.client, r.Extract = client, r.extract
	r.nodes["node2"].Status.Images = []core.ContainerImage{{Names: []string{"docker.io/library/web:1"}}}

	for _, name := range []string{"data", "media", "queue", "cache"} {
		c := &component{name: name, optedIn: name != "cache", image: "web:1"}
		r.components = append(r.components, c)
		if r.pvs[name] == nil {
			r.addClaim(c)
		}
	}
	r.runControllers()

	r.backUpAtOneMoment()
	for i, c := range r.components {
		r.setMoment(c, int64(i+1))
		k3stest.WriteFiles(t, r.pathOn("node1", c.name), map[string]string{"file": latest})
	}
	r.setSilent("node1")
	return r
}

func (r *release) addClaim(c *component) {
	r.addVolume(c.name, "node1")
	if c.optedIn {
		r.pvcs[c.name].Annotations = map[string]string{volumes.RecoverAnnotation: "15m"}
	}

	b := r.Backups[len(r.Backups)-1]
	k3stest.WriteFiles(r.t, r.pathOn("node1", c.name), map[string]string{"file": backedUp})
	must(r.t, r.on("node1", func(h volumes.Host) error {
		return h.Adopt(r.t.Context(), r.KVClient, volumes.Catalog{b.UID: b.Entry()}, b.Claim, b.Path, volumes.Origin{})
	}))
}

// setMoment gives a claim's last backup its own pause.
func (r *release) setMoment(c *component, moment int64) {
	i := slices.IndexFunc(r.Backups, func(b volumes.Backup) bool { return b.Name == c.name && b.Moment != 0 })
	r.Backups[i].Moment = moment
	r.Backups[i].Sequence++
	must(r.t, volumes.Publish(r.t.Context(), r.KVClient, r.Backups[i].Entry()))
}

// members returns the components that must be rolled back together.
func (r *release) members() []*component {
	return slices.DeleteFunc(slices.Clone(r.components), func(c *component) bool { return !c.optedIn || c.deleted })
}

func (c *component) template() (t core.PodTemplateSpec) {
	t.Labels = map[string]string{"app.kubernetes.io/instance": "cloud", apps.DefaultDeploymentUniqueLabelKey: "1"}
	t.Spec.Containers = []core.Container{{Image: c.image}}
	t.Spec.Volumes = []core.Volume{{
		PersistentVolumeClaim: &core.PersistentVolumeClaimVolumeSource{ClaimName: c.name}}}
	return t
}

// serverOf returns "" for a claim without a usable PV.
func (r *release) serverOf(c *component) (server string) {
	if pv := r.pvs[c.name]; pv != nil && pv.DeletionTimestamp == nil {
		server, _ = volumes.Locate(pv, nil)
	}
	return server
}

// runControllers is one round of the kubelets, the controllers and the scheduler.
func (r *release) runControllers() {
	for _, c := range r.components {
		c.pods = slices.DeleteFunc(c.pods, func(p core.Pod) bool {
			return p.DeletionTimestamp != nil && (p.Spec.NodeName == "" || p.Spec.NodeName != r.silent)
		})
		if c.deleted {
			if len(c.pods) == 0 {
				delete(r.pvcs, c.name)
			}
			continue
		}

		isActive := func(p core.Pod) bool { return p.DeletionTimestamp == nil && !volumes.Finished(p) }
		if c.startsIn--; c.startsIn <= 0 && !slices.ContainsFunc(c.pods, isActive) {
			r.createPod(c)
		}
		if i := slices.IndexFunc(c.pods, isActive); i >= 0 && c.pods[i].Spec.NodeName == "" {
			r.schedule(c, &c.pods[i])
		}
	}
}

func (r *release) createPod(c *component) {
	template := c.template()
	pod := core.Pod{ObjectMeta: r.meta(fmt.Sprint(c.name, "-", r.uids)), Spec: template.Spec}
	pod.Labels = template.Labels
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "ReplicaSet", Name: c.name + "-1", Controller: new(true)}}
	c.pods = append(c.pods, pod)
}

// schedule fails the test if a pod starts on a backup while a sibling could still use its latest
// files.
func (r *release) schedule(c *component, pod *core.Pod) {
	server := r.serverOf(c)
	if server == r.silent {
		return
	}
	pod.Spec.NodeName = server

	for _, sibling := range r.members() {
		if server == "node2" && r.serverOf(sibling) == "node1" && !r.reapplied {
			r.t.Errorf("%s starts on its backup, while %s is still bound to node1", c.name, sibling.name)
		}
	}
}

func (r *release) pods() (all []core.Pod) {
	for _, c := range r.components {
		all = append(all, c.pods...)
	}
	return all
}

func (r *release) Snapshot(context.Context) (*rules.Cluster, error) {
	snapshot := &rules.Cluster{Nodes: []core.Node{*r.nodes["node1"], *r.nodes["node2"]}, Pods: r.pods()}
	for _, c := range r.components {
		if !c.deleted {
			snapshot.Deployments = append(snapshot.Deployments, apps.Deployment{
				Namespace: "shop", Name: c.name,
				Spec: apps.DeploymentSpec{Replicas: new(int32(1)), Template: c.template()},
			})
		}
	}
	return snapshot, nil
}

func (r *release) RoundTrip(request *http.Request) (*http.Response, error) {
	r.runControllers()
	response, name := httptest.NewRecorder(), path.Base(request.URL.Path)
	isForPV := strings.Contains(request.URL.Path, "/persistentvolumes")

	switch {
	case name == "pods":
		must(r.t, json.NewEncoder(response).Encode(fields{"items": r.pods()}))
		return response.Result(), nil
	case strings.Contains(request.URL.Path, "/pods/"):
		r.deletePod(request, name)
		return response.Result(), nil
	case isForPV && request.Method == http.MethodPost && r.createsExisting(request):
		response.WriteHeader(http.StatusConflict)
		return response.Result(), nil
	case isForPV && request.Method == http.MethodDelete && !r.committed:
		r.commit()
	}
	return r.outages.RoundTrip(request)
}

func (r *release) createsExisting(request *http.Request) bool {
	body, err := request.GetBody()
	must(r.t, err)

	var pv core.PersistentVolume
	must(r.t, json.NewDecoder(body).Decode(&pv))
	return r.pvs[pv.Name] != nil
}

func (r *release) deletePod(request *http.Request, name string) {
	defer r.afterEffect()
	var options metav1.DeleteOptions
	must(r.t, json.NewDecoder(request.Body).Decode(&options))

	for _, c := range r.components {
		switch i := slices.IndexFunc(c.pods, func(p core.Pod) bool { return p.Name == name }); {
		case i < 0:
		case !r.committed || !c.optedIn:
			r.t.Errorf("pod %s is deleted, although its claim keeps its PV", name)
		case options.GracePeriodSeconds != nil:
			c.pods = slices.Delete(c.pods, i, i+1)
		default:
			c.pods[i].DeletionTimestamp = new(metav1.Now())
		}
	}
}

// commit requires that all downloads are on node2's disk.
func (r *release) commit() {
	r.beforeCommit()
	r.committed = true

	for _, c := range r.members() {
		work := r.pathOn("node2", guard.DownloadPrefix+string(r.pvcs[c.name].UID))
		found, err := filepath.Glob(work + "/files-*[0-9]/file")
		if len(found) != 1 {
			r.t.Errorf("a PV is deleted, but the downloads of %s are %v, %v", c.name, found, err)
		}
	}
}

func (r *release) extract(ctx context.Context, b volumes.Backup, dir string) error {
	if r.failsDownload() {
		return errInjected
	}
	r.downloads[b.Name]++
	return r.extractSnapshot(ctx, b, dir)
}

// run is one scheduled run on node2, in a new process.
func (r *release) run() error {
	return r.on("node2", func(h volumes.Host) (err error) {
		defer func() {
			if p := recover(); p == errKilled {
				err = errKilled
			} else if p != nil {
				panic(p)
			}
		}()

		r.Host.StateDir = h.StateDir
		restorer := r.Restorer
		restorer.Host, restorer.Kube = h, r.client
		restorer.RequireOff = func(context.Context, string) error { return errNoProof }
		return RunRecovery(r.t.Context(), restorer, r)
	})
}

// settle ends all faults, and lets node1 return. It takes two runs to notice that, and to finish.
func (r *release) settle() {
	r.afterEffect, r.failsDownload = func() {}, func() bool { return false }
	r.setSilent("")
	for _, c := range r.components {
		c.startsIn = 0
	}

	_ = r.run()
	must(r.t, r.run())
	r.runTimers()
	r.runControllers()
}

// requireRolledBack judges by the files that the pods have, and by those that node1 has kept.
func (r *release) requireRolledBack(want bool) {
	r.t.Helper()
	journals, err := volumes.LoadJournals(r.t.Context(), r.KVClient)
	must(r.t, err)

	for _, c := range r.components {
		if c.deleted {
			continue
		}

		server, content, kept := "node1", latest, c.name
		if want && c.optedIn {
			server, content, kept = "node2", backedUp, c.name+".replaced-*"
		}
		r.want("the pod of "+c.name, c.pods[len(c.pods)-1].Spec.NodeName, server)
		r.want("the files of "+c.name, r.readOn(server, c.name), content)
		r.want("the files of "+c.name+" on node1", r.readOn("node1", kept), latest)
		r.want("the policy of "+c.name, r.pvs[c.name].Spec.PersistentVolumeReclaimPolicy, "Delete")
		r.want("the journal of "+c.name, journals[string(r.pvcs[c.name].UID)].PV != nil, false)
	}
}

func (r *release) readOn(server, pattern string) (all string) {
	files, err := filepath.Glob(r.pathOn(server, pattern) + "/file")
	must(r.t, err)
	for _, file := range files {
		content, err := os.ReadFile(file)
		must(r.t, err)
		all += string(content)
	}
	return all
}
