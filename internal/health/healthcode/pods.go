package healthcode

import (
	"time"

	"kineshim/internal/health"
)

const (
	PodsWaiting           health.Code = "pods_waiting"
	PodsPending           health.Code = "pods_pending"
	PodsPinned            health.Code = "pods_pinned"
	AddressWithoutNode    health.Code = "address_without_node"
	ServerSwitchedOff     health.Code = "server_switched_off"
	NodeNotReady          health.Code = "node_not_ready"
	NodeUnschedulable     health.Code = "node_unschedulable"
	MaintenanceOn         health.Code = "maintenance_on"
	MaintenanceLifted     health.Code = "maintenance_lifted"
	VolumeDegraded        health.Code = "volume_degraded"
	VolumeSingleCopy      health.Code = "volume_single_copy"
	KubernetesUnreachable health.Code = "kubernetes_unreachable"
)

// podChecks are about Nodes, pods and their volumes.
var podChecks = []Check{
	{Code: AddressWithoutNode, Scope: Cluster, Impact: health.ApplicationsDown, Alarm: "workloads", Grace: failover,
		ImpliedBy: []health.Code{health.DatastoreUnavailable}},
	{Code: PodsWaiting, Scope: Cluster, Impact: health.ApplicationsDown, Alarm: "workloads", Grace: failover},
	{Code: PodsPending, Scope: Cluster, Impact: health.ApplicationsDown, Alarm: "workloads", Grace: failover},
	{Code: PodsPinned, Scope: Cluster, Impact: health.ApplicationsDown, Alarm: "workloads", Grace: reboot},

	{Code: ServerSwitchedOff, Scope: EachServer, Impact: health.Attention, Alarm: "workloads", Explains: true},
	{Code: NodeNotReady, Scope: EachServer, Impact: health.Attention, Alarm: "workloads", Grace: 2 * time.Minute,
		ImpliedBy: []health.Code{MemberUnreachable, MemberExcluded}},
	{Code: NodeUnschedulable, Scope: EachServer, Impact: health.Attention, Alarm: "workloads", Grace: reboot,
		ImpliedBy: []health.Code{MemberUnreachable, MemberExcluded, NodeNotReady, MaintenanceOn}},
	{Code: MaintenanceOn, Scope: EachServer, Impact: health.Attention, Alarm: "workloads", Grace: time.Hour},
	{Code: MaintenanceLifted, Scope: EachServer, Impact: health.Attention, Alarm: "workloads"},
	{Code: VolumeDegraded, Scope: Cluster, Impact: health.Attention, Alarm: "workloads", Grace: time.Hour},
	{Code: KubernetesUnreachable, Scope: EachServer, Impact: health.Attention, Alarm: "workloads", Grace: 2 * time.Minute,
		ImpliedBy: []health.Code{health.DatastoreUnavailable, health.WritesStalled}},
	{Code: VolumeSingleCopy, Scope: Occasional, Impact: health.Notice},
}
