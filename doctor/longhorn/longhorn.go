// Package longhorn has doctor's checks of a Longhorn installation. They only read, and print the
// commands that fix what they find. docs/reference/longhorn.md has the reasons.
package longhorn

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/process/service"
	"kineshim/k3s/k3sconfig"
	"kineshim/workloads/kube"
	"kineshim/workloads/kubeconfig"
)

// CheckName is the name of this group of checks.
const CheckName = "Longhorn"

const (
	driver  = "driver.longhorn.io"
	api     = "/apis/longhorn.io/v1beta2"
	manual  = "docs/reference/longhorn.md"
	kubectl = "sudo k3s kubectl"
)

var (
	csiDrivers     = kube.Resource{API: "/apis/storage.k8s.io/v1", Plural: "csidrivers"}
	storageClasses = kube.Resource{API: "/apis/storage.k8s.io/v1", Plural: "storageclasses"}
	settings       = kube.Resource{API: api, Plural: "settings"}
	nodes          = kube.Resource{API: api, Plural: "nodes"}
	volumes        = kube.Resource{API: api, Plural: "volumes"}
	replicas       = kube.Resource{API: api, Plural: "replicas"}
)

// traces are directories that Longhorn creates on its nodes, wherever their disks are.
var traces = []string{"/var/lib/longhorn/engine-binaries", "/var/lib/kubelet/plugins/" + driver}

type metadata struct{ Name, Namespace string }

// checker has what all checks need, and collects their findings.
type checker struct {
	finding.Group
	client *kube.Client
	k3s    k3sconfig.Server
	// self is the name of this server's Node.
	self string
}

// Check checks the Longhorn in the cluster of the k3s below root. Without one, it has no findings.
func Check(ctx context.Context, root string) health.Report {
	c := &checker{Check: CheckName}
	installed, err := c.connect(ctx, root)
	if err != nil && hasTraces(root) {
		c.report("Longhorn", err)
	}
	if !installed {
		return c.All
	}

	c.report("the forced detach", c.checkForcedDetach(ctx))

	all, err := kube.List[node](ctx, c.client, nodes, kube.Selector{})
	if err != nil {
		c.report("Longhorn's disks, settings and volumes", err)
		return c.All
	}
	c.report("Longhorn's disks", c.checkDisks(ctx, all))

	count := replicaCount{nodes: len(all)}
	c.report("Longhorn's settings", c.checkSettings(ctx, count))
	c.report("Longhorn's storage classes", c.checkClasses(ctx, count))
	c.report("Longhorn's volumes", c.checkVolumes(ctx, count))
	return c.All
}

// connect reports whether Longhorn is installed. Its CRDs don't count, because they may be leftovers.
func (c *checker) connect(ctx context.Context, root string) (installed bool, err error) {
	if c.k3s, err = k3sconfig.Inspect(root); err != nil {
		return false, err
	}
	if c.self, err = c.k3s.NodeName(); err != nil {
		return false, err
	}
	if c.client, err = kubeconfig.K3sClient(root); err != nil {
		return false, err
	}

	_, err = kube.Get[struct{}](ctx, c.client, csiDrivers, driver)
	if !apierrors.IsNotFound(err) {
		return err == nil, err
	}

	// Longhorn creates its settings before its CSI driver.
	all, err := kube.List[setting](ctx, c.client, settings, kube.Selector{})
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	return len(all) > 0, err
}

func hasTraces(root string) bool {
	return slices.ContainsFunc(traces, func(dir string) bool {
		_, err := os.Stat(filepath.Join(root, dir))
		return err == nil
	})
}

func (c *checker) warn(do, format string, args ...any) {
	c.Warn(healthcode.LonghornMisconfigured, do, format, args...)
}

// report adds a warning if err kept a check from finishing.
func (c *checker) report(what string, err error) {
	switch {
	case err == nil:
	case errors.Is(err, fs.ErrPermission):
		c.Unsure("sudo shimctl doctor", "can't check %s: %v", what, err)
	default:
		c.Unsure("run this again when k3s and Longhorn are ready, or check it by hand: see "+manual,
			"can't check %s: %v", what, err)
	}
}

// patchCommand returns the command that merges patch into an object.
func patchCommand(resource string, object metadata, patch map[string]any) string {
	text, _ := json.Marshal(patch) // it only has strings and numbers
	namespace := ""
	if object.Namespace != "" {
		namespace = " -n " + service.ShellQuote(object.Namespace)
	}
	return fmt.Sprintf("%s%s patch %s %s --type merge -p %s",
		kubectl, namespace, resource, service.ShellQuote(object.Name), service.ShellQuote(string(text)))
}
