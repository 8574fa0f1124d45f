package rules

import (
	"fmt"
	"reflect"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
)

// addSlice gives a Service a slice with ready endpoints. The result is valid until the next call.
func (c *Cluster) addSlice(service string, pods ...types.UID) *discovery.EndpointSlice {
	s := discovery.EndpointSlice{
		Namespace: "shop", Name: service, Labels: map[string]string{
			discovery.LabelServiceName: service, discovery.LabelManagedBy: "endpointslice-controller.k8s.io",
		},
		AddressType: discovery.AddressTypeIPv4,
		Ports:       []discovery.EndpointPort{{Name: new("http")}},
	}
	for _, uid := range pods {
		s.Endpoints = append(s.Endpoints, discovery.Endpoint{
			TargetRef:  &core.ObjectReference{UID: uid},
			Conditions: discovery.EndpointConditions{Ready: new(true), Serving: new(true)},
		})
	}

	c.Slices = append(c.Slices, s)
	return &c.Slices[len(c.Slices)-1]
}

// newWebsite has the pod web-0 on node1 and web-1 on node2, in one Service.
func newWebsite() *Cluster {
	c := newCluster()
	c.add("Deployment", "web", "node1", "node2")
	c.addSlice("web", "web-0", "web-1")
	return c
}

// edited lists the endpoints that are neither ready nor serving, as SLICE/POD.
func edited(w Withdrawal) (all []string) {
	for _, s := range w.Slices {
		for _, e := range s.Endpoints {
			if !*e.Conditions.Ready && !*e.Conditions.Serving {
				all = append(all, fmt.Sprint(s.Name, "/", e.TargetRef.UID))
			}
		}
	}
	return all
}

func TestWithdraw_TakesRedundantReplicas(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*Cluster)
		want   string
	}{
		"one Service":  {func(*Cluster) {}, "[web-0] [web/web-0]"},
		"two Services": {func(c *Cluster) { c.addSlice("admin", "web-0", "web-1") }, "[web-0] [web/web-0 admin/web-0]"},
		"the other endpoint is in another slice": {func(c *Cluster) {
			c.Slices = nil
			c.addSlice("web", "web-0")
			c.addSlice("web", "web-1")
		}, "[web-0] [web/web-0]"},
		"a pinned pod shares the Service": {func(c *Cluster) {
			c.add("DaemonSet", "edge", "node1")
			c.Slices = nil
			c.addSlice("web", "edge-0", "web-0", "web-1")
		}, "[web-0] [web/web-0]"},
		"only the slice remains to be edited": {func(c *Cluster) { unready(&c.Pods[0]) }, "[] [web/web-0]"},
		"the Service publishes unready addresses": {func(c *Cluster) {
			unready(&c.Pods[0])
			c.Slices[0].Endpoints[0].Conditions.Serving = new(false)
		}, "[] []"},
	} {
		c := newWebsite()
		tc.change(c)

		w := c.Withdraw(c.Server("node1"), true)
		if got := fmt.Sprint(names(w.Unready), edited(w)); got != tc.want {
			t.Errorf("%s: Withdraw() = %s; want %s", name, got, tc.want)
		}
	}
}

func TestWithdraw_LeavesOtherPods(t *testing.T) {
	ownedBy := func(kind string) func(*Cluster) {
		return func(c *Cluster) {
			c.Pods[0].OwnerReferences[0].Kind, c.Pods[0].OwnerReferences[0].Name = kind, "web"
			c.Pods[0].Annotations[KindAnnotation] = "stateless"
		}
	}

	for name, change := range map[string]func(*Cluster){
		"a StatefulSet":     ownedBy("StatefulSet"),
		"a bare ReplicaSet": ownedBy("ReplicaSet"),
		"a DaemonSet":       ownedBy("DaemonSet"),
		"exclusive":         func(c *Cluster) { c.Deployments[0].Spec.Strategy.Type = apps.RecreateDeploymentStrategyType },
		"pinned":            func(c *Cluster) { c.mountLocal(&c.Pods[0], "node1") },
		"terminating":       func(c *Cluster) { terminating(&c.Pods[0]) },

		"in no Service":          func(c *Cluster) { c.Slices = nil },
		"in a headless Service":  func(c *Cluster) { c.Slices[0].Labels[core.IsHeadlessService] = "" },
		"alone in a Service":     func(c *Cluster) { c.addSlice("admin", "web-0") },
		"alone with IPv6":        func(c *Cluster) { c.addSlice("web", "web-0").AddressType = discovery.AddressTypeIPv6 },
		"alone with a port":      func(c *Cluster) { c.addSlice("web", "web-0").Ports[0].Name = new("metrics") },
		"alone in its namespace": func(c *Cluster) { c.addSlice("web", "web-0").Namespace = "office" },
		"in a handwritten slice": func(c *Cluster) { delete(c.Slices[0].Labels, discovery.LabelManagedBy) },

		"both replicas are on the Node":   func(c *Cluster) { c.Pods[1].Spec.NodeName = "node1" },
		"the other endpoint is not ready": func(c *Cluster) { c.Slices[0].Endpoints[1].Conditions.Ready = new(false) },
		"the other pod was withdrawn":     func(c *Cluster) { unready(&c.Pods[1]) },
		"the other pod is terminating":    func(c *Cluster) { terminating(&c.Pods[1]) },
		"the other pod is gone":           func(c *Cluster) { c.Pods = c.Pods[:1] },
		"the other Node is not ready":     func(c *Cluster) { setReady(&c.Nodes[1], core.ConditionUnknown, 0) },
	} {
		c := newWebsite()
		change(c)

		if w := c.Withdraw(c.Server("node1"), true); !reflect.DeepEqual(w, Withdrawal{}) {
			t.Errorf("%s: Withdraw() = %v, %v; want nothing", name, names(w.Unready), edited(w))
		}
	}
}

func TestWithdraw_TakesAPIServerOnlyIfItWouldRegisterAgain(t *testing.T) {
	for registered, want := range map[bool]string{true: "[10.0.0.1] [10.0.0.1:6443] 1", false: "[] [] 0"} {
		c := newCluster()
		c.Slices = []discovery.EndpointSlice{{
			Namespace: "default", Name: "kubernetes",
			Ports:     []discovery.EndpointPort{{Port: new(int32(6443))}},
			Endpoints: []discovery.Endpoint{{Addresses: []string{"10.0.0.1"}}, {Addresses: []string{"10.0.0.2"}}},
		}}

		w := c.Withdraw(c.Server("node1"), registered)
		if got := fmt.Sprint(w.APIServers, w.Dead, len(w.Slices)); got != want {
			t.Errorf("Withdraw(registered: %v) = %s; want %s", registered, got, want)
		}
	}
}

func TestRescue_FinishesAnInterruptedWithdrawal(t *testing.T) {
	c := newWebsite()
	unready(&c.Pods[0])

	if got := fmt.Sprint(edited(c.Rescue(Incident{Node: c.Server("node1")}).Withdrawal)); got != "[web/web-0]" {
		t.Errorf("Rescue() edits %s; want [web/web-0]", got)
	}
}
