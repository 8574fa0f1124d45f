package longhorn

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/internal/health"
	"kineshim/testkit/k3stest"
)

// The collections of the fake API server.
const (
	kubeNodes   = "/api/v1/nodes"
	drivers     = "/apis/storage.k8s.io/v1/csidrivers"
	classes     = "/apis/storage.k8s.io/v1/storageclasses"
	lhSettings  = "/apis/longhorn.io/v1beta2/settings"
	lhNodes     = "/apis/longhorn.io/v1beta2/nodes"
	lhVolumes   = "/apis/longhorn.io/v1beta2/volumes"
	lhReplicas  = "/apis/longhorn.io/v1beta2/replicas"
	lhNamespace = "longhorn-system"
)

const (
	k3sConfig  = "/etc/rancher/k3s/config.yaml"
	noDetach   = "disable-force-detach-on-timeout=true"
	baseConfig = "node-name: node1\n"
)

type object = map[string]any

// cluster is node1's files, and an API server with handwritten objects.
type cluster struct {
	t    *testing.T
	root string

	mu sync.Mutex
	// objects are by collection and name. A missing collection has no CRD.
	objects map[string]map[string]object
	// failing are the collections whose requests fail.
	failing []string
}

// newCluster returns a cluster without Longhorn.
func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, root: t.TempDir(), objects: map[string]map[string]object{drivers: {}, classes: {}}}
	server := httptest.NewServer(c)
	t.Cleanup(server.Close)

	c.write(k3sConfig, baseConfig)
	c.write(k3stest.ServerDir+"/cred/admin.kubeconfig", fmt.Sprintf(
		"current-context: c\ncontexts: [{name: c, context: {cluster: c}}]\n"+
			"clusters: [{name: c, cluster: {server: %q}}]\n", server.URL))
	c.merge(classes, "local-path", `{"provisioner": "rancher.io/local-path", "parameters": {"numberOfReplicas": "1"}}`)
	c.start("node1")
	c.start("node2")
	return c
}

// newLonghorn returns a cluster that follows the manual. node1 has no disk, because few tests need one.
func newLonghorn(t *testing.T) *cluster {
	c := newCluster(t)
	c.write(k3sConfig, baseConfig+"kube-controller-manager-arg: ["+noDetach+"]")
	c.merge(drivers, "driver.longhorn.io", `{}`)
	c.merge(classes, "longhorn", `{"provisioner": "driver.longhorn.io", "parameters": {"numberOfReplicas": "2"}}`)
	c.merge(classes, "longhorn-static", `{"provisioner": "driver.longhorn.io"}`)
	for name, value := range map[string]string{
		"default-replica-count": `{"v1":"2","v2":"2"}`, "offline-replica-rebuilding": `{"v1":"true","v2":"false"}`,
		"replica-soft-anti-affinity": "false", "node-down-pod-deletion-policy": "do-nothing",
		"auto-salvage": "true", "v1-data-engine": "true",
	} {
		c.set(name, value)
	}

	c.merge(lhVolumes, "pvc-1", `{"spec": {"numberOfReplicas": 2, "dataEngine": "v1", "dataLocality": "disabled",
		"replicaSoftAntiAffinity": "ignored", "offlineRebuilding": "ignored"},
		"status": {"kubernetesStatus": {"namespace": "shop", "pvcName": "till"}}}`)
	for _, name := range []string{"node1", "node2"} {
		c.start(name, "--kube-controller-manager-arg", noDetach)
		c.merge(lhNodes, name, `{"spec": {"disks": {}}}`)
		c.merge(lhReplicas, "on-"+name, `{"spec": {"volumeName": "pvc-1", "nodeID": %q}}`, name)
	}
	return c
}

func (c *cluster) write(name, content string) {
	k3stest.WriteFiles(c.t, c.root, map[string]string{name: content})
}

func (c *cluster) set(name, value string) { c.merge(lhSettings, name, `{"value": %q}`, value) }

// start records the arguments with which a server's k3s has started.
func (c *cluster) start(name string, args ...string) {
	text, _ := json.Marshal(append([]string{"server"}, args...))
	c.merge(kubeNodes, name, `{"metadata": {"annotations": {"k3s.io/node-args": %q}},
		"status": {"nodeInfo": {"kubeletVersion": "v1.34.3+k3s1"}}}`, text)
}

// merge applies a merge patch, and creates the object if necessary.
func (c *cluster) merge(collection, name, format string, args ...any) {
	var patch object
	k3stest.Must(c.t, json.Unmarshal(fmt.Appendf(nil, format, args...), &patch))

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.objects[collection] == nil {
		c.objects[collection] = map[string]object{}
	}
	if c.objects[collection][name] == nil {
		meta := object{"name": name}
		if strings.Contains(collection, "longhorn.io") {
			meta["namespace"] = lhNamespace
		}
		c.objects[collection][name] = object{"metadata": meta}
	}
	mergeInto(c.objects[collection][name], patch)
}

func mergeInto(target, patch object) {
	for key, value := range patch {
		old, wasObject := target[key].(object)
		if inner, isObject := value.(object); isObject && wasObject {
			mergeInto(old, inner)
		} else {
			target[key] = value
		}
	}
}

// change runs f while the API server waits.
func (c *cluster) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.Method != http.MethodGet {
		c.t.Errorf("the check sent %s %s", r.Method, r.URL)
	}

	w.Header().Set("Content-Type", "application/json")
	parent, name := path.Dir(r.URL.Path), path.Base(r.URL.Path)
	switch all := c.objects[r.URL.Path]; {
	case slices.Contains(c.failing, r.URL.Path), slices.Contains(c.failing, parent):
		http.Error(w, "injected", http.StatusInternalServerError)
	case all != nil:
		var items []object
		for _, name := range slices.Sorted(maps.Keys(all)) {
			items = append(items, all[name])
		}
		json.NewEncoder(w).Encode(object{"items": items})
	case c.objects[parent][name] != nil:
		json.NewEncoder(w).Encode(c.objects[parent][name])
	default:
		http.NotFound(w, r)
	}
}

// expectWarnings checks the findings that aren't ok, as doctortest.Expect does, and returns them.
func (c *cluster) expectWarnings(want ...string) health.Report {
	c.t.Helper()
	found := Check(c.t.Context(), c.root).Where(func(f health.Condition) bool { return f.Status != health.OK })
	doctortest.Expect(c.t, found, want...)
	return found
}

// shellPrelude makes kubectl patch write its arguments to the file $CALL.
const shellPrelude = `sudo() { "$@"; }
k3s() { if [ "$2" != replace ]; then printf '%s\0' "$@" >"$CALL"; fi; }
`

// follow runs the findings' commands in a shell, and applies the patches that they give to kubectl.
func (c *cluster) follow(found health.Report) {
	c.t.Helper()
	for _, f := range found {
		for _, step := range f.Remedy {
			if !strings.HasPrefix(step, "sudo ") && !strings.HasPrefix(step, "echo ") {
				continue
			}

			call := filepath.Join(c.t.TempDir(), "call")
			cmd := exec.CommandContext(c.t.Context(), "sh", "-c", shellPrelude+step)
			cmd.Dir, cmd.Env = c.root, append(os.Environ(), "CALL="+call)
			if out, err := cmd.CombinedOutput(); err != nil {
				c.t.Fatalf("%s: %v\n%s", step, err, out)
			}
			if args, err := os.ReadFile(call); err == nil {
				c.kubectl(strings.Split(string(args), "\x00"))
			}
		}
	}
}

func (c *cluster) kubectl(args []string) {
	c.t.Helper()
	after := func(word string, n int) string { return args[slices.Index(args, word)+n] }
	collection := map[string]string{
		"settings.longhorn.io": lhSettings, "volumes.longhorn.io": lhVolumes, "storageclass": classes,
	}[after("patch", 1)]
	name := after("patch", 2)

	inNamespace := collection == classes || after("-n", 1) == lhNamespace
	if c.objects[collection][name] == nil || !inNamespace || after("--type", 1) != "merge" {
		c.t.Fatalf("%q patches no object", args)
	}
	c.merge(collection, name, "%s", after("-p", 1))
}
