package rules

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	coordination "k8s.io/api/coordination/v1"
	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestRescue_Pods(t *testing.T) {
	for off, want := range map[bool]string{
		false: "unready [web-0 db-0 dns-0 cache-0], delete [web-0], force [cache-0], waiting [StatefulSet shop/db], 1 taints",
		true:  "unready [web-0 db-0 dns-0 cache-0], delete [web-0], force [db-0 cache-0], waiting [], 2 taints",
	} {
		c := newCluster()
		c.add("Deployment", "web", "node1", "node2")
		c.add("StatefulSet", "db", "node1", "node2")
		c.add("DaemonSet", "dns", "node1", "node2")
		c.add("StatefulSet", "cache", "node1").Annotations[KindAnnotation] = "stateless"
		c.add("Job", "done", "node1").Status.Phase = core.PodSucceeded
		p := c.Rescue(Incident{Node: c.Server("node1"), Off: off})
		got := fmt.Sprintf("unready %v, delete %v, force %v, waiting %v, %d taints",
			names(p.Unready), names(p.Delete), names(p.ForceDelete), p.Waiting, len(p.Taints))
		if got != want || !p.MarkUnknown || !p.MarkLost {
			t.Errorf("off %v: %s; marks %v, %v", off, got, p.MarkUnknown, p.MarkLost)
		}
	}
}

func TestRescue_NamesOnlyTheLostPodsAddresses(t *testing.T) {
	c := newCluster()
	c.add("Deployment", "web", "node1", "node2")
	c.Pods[0].Status.PodIPs = []core.PodIP{{IP: "10.42.0.5"}, {IP: "fd42::5"}}
	c.Pods[1].Status.PodIPs = []core.PodIP{{IP: "10.42.1.5"}}

	if got := fmt.Sprint(c.Rescue(Incident{Node: c.Server("node1")}).PodAddresses); got != "[10.42.0.5 fd42::5]" {
		t.Errorf("PodAddresses = %s; want those of web-0", got)
	}
}

func TestRescue_IsEmptyOnceDone(t *testing.T) {
	c := newCluster()
	n := c.Server("node1")
	if n.Annotations[LostAnnotation] = ago(time.Minute); !Returned(n) {
		t.Error("a ready node isn't back")
	}
	n.Status.Conditions[0].Status, n.Spec.Taints = core.ConditionUnknown, []core.Taint{Unreachable, OutOfService}
	deleted, late := c.add("Deployment", "web", "node1"), c.add("Deployment", "tolerant", "node1")
	unready(deleted)
	terminating(deleted)
	unready(late)
	late.CreationTimestamp = metav1.NewTime(now)
	finalizing := c.add("StatefulSet", "db", "node1")
	unready(finalizing)
	finalizing.DeletionGracePeriodSeconds = new(int64)
	if p := c.Rescue(Incident{Node: n, Off: true}); !reflect.DeepEqual(p, Plan{}) || Returned(n) {
		t.Errorf("%+v", p)
	}
}

func TestRescue_SparesPinnedStatefulSetsUnlessVolumesMustDetach(t *testing.T) {
	c := newCluster()
	c.add("StatefulSet", "db", "node1").Annotations[KindAnnotation] = "pinned"
	for volumes := range 2 {
		c.Nodes[0].Status.VolumesAttached = make([]core.AttachedVolume, volumes)
		if p := c.Rescue(Incident{Node: &c.Nodes[0], Off: true}); len(p.Taints) != 1+volumes || len(p.ForceDelete) > 0 {
			t.Errorf("%d volumes: %+v", volumes, p)
		}
	}
}

func TestRescue_ReleasesOnlyTheLostMachinesLeases(t *testing.T) {
	for _, tc := range []struct {
		holder, survivor string
		want             int
	}{
		{"host1", "host2", 1}, {"host1_4f0c-11", "host2", 1},
		{"host2_4f0c-11", "host2", 0}, {"host10_4f0c-11", "host10", 0}, {"host1_b_4f0c-11", "host1_b", 0},
		{"", "host2", 0}, {"host1_4f0c-11", "host1", 0},
	} {
		c := newCluster()
		c.Leases = []coordination.Lease{{}, {Spec: coordination.LeaseSpec{HolderIdentity: &tc.holder}}}
		if got := c.Rescue(Incident{Node: c.Server("node1"), Hostname: tc.survivor}).Leases; len(got) != tc.want {
			t.Errorf("%+v: %d leases", tc, len(got))
		}
	}
}

func TestRescue_Endpoints(t *testing.T) {
	api := func(addresses ...string) (s discovery.EndpointSlice) {
		s.Namespace, s.Name = "default", "kubernetes"
		for _, a := range addresses {
			s.Endpoints = append(s.Endpoints, discovery.Endpoint{Addresses: []string{a}})
		}
		return s
	}
	c := newCluster()
	c.add("Deployment", "web", "node1", "node2")
	c.Slices = []discovery.EndpointSlice{api("10.0.0.1", "10.0.0.2"), {Endpoints: []discovery.Endpoint{
		{TargetRef: &core.ObjectReference{UID: "web-0"}}, {TargetRef: &core.ObjectReference{UID: "web-1"}}}}, {}}
	p := c.Rescue(Incident{Node: c.Server("node1")})
	if len(p.Slices) != 2 || !reflect.DeepEqual(*p.Slices[0], api("10.0.0.2")) ||
		fmt.Sprint(p.APIServers) != "[10.0.0.1]" {
		t.Fatalf("%+v", p)
	}
	if web := p.Slices[1].Endpoints; *web[0].Conditions.Ready || web[1].Conditions.Ready != nil {
		t.Errorf("%+v", web)
	}
	c.Slices = []discovery.EndpointSlice{api("10.0.0.1")}
	if p := c.Rescue(Incident{Node: c.Server("node1")}); len(p.Slices)+len(p.APIServers) > 0 {
		t.Error("the last API server is removed")
	}
}

func TestRescue_NamesDeadAPIServerOnlyIfAnotherRemains(t *testing.T) {
	for want, addresses := range map[string][]string{
		"[10.0.0.1:16443] [10.0.0.1]": {"10.0.0.1", "10.0.0.2"}, "[10.0.0.1:16443] []": {"10.0.0.2"}, "[] []": {"10.0.0.1"},
	} {
		c := newCluster()
		s := discovery.EndpointSlice{Namespace: "default", Name: "kubernetes",
			Ports: []discovery.EndpointPort{{Port: new(int32(16443))}}}
		for _, a := range addresses {
			s.Endpoints = append(s.Endpoints, discovery.Endpoint{Addresses: []string{a}})
		}
		c.Slices = append(c.Slices, s)
		if p := c.Rescue(Incident{Node: &c.Nodes[0]}); fmt.Sprint(p.Dead, p.APIServers) != want {
			t.Errorf("%v: %+v", addresses, p)
		}
	}
}

func TestMayCutPower_SparesAnAnnouncedSilence(t *testing.T) {
	for annotation, spared := range map[string]bool{"none": false, CordonedAnnotation: true, ShutdownAnnotation: true} {
		n := &newCluster().Nodes[0]
		n.Spec.Unschedulable, n.Annotations[LostAnnotation], n.Annotations[annotation] = true, ago(0), ago(0)
		if MayCutPower(n, true) {
			t.Errorf("%s: although its kubelet reports", annotation)
		}
		if setReady(n, core.ConditionUnknown, 0); MayCutPower(n, false) == spared || !MayCutPower(n, true) {
			t.Errorf("%s: want spared: %v, until it is overdue", annotation, spared)
		}
	}
}
